/* Runs the JSON converter on a pipe, for test_json_mapping.py. Each input line is "to-json MESSAGE HEX" or "to-bytes
 * MESSAGE JSON". Each output line is JSON, hex, or "refused: " followed by the reason. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "proto/api/json.h"

static size_t from_hex(const char *hex, uint8_t *bytes)
{
    size_t len = strlen(hex) / 2;
    for (size_t i = 0; i < len; i++) {
        unsigned byte;
        CHECK(sscanf(hex + 2 * i, "%2x", &byte) == 1);
        bytes[i] = (uint8_t)byte;
    }
    return len;
}

static void convert_input(const char *direction, const char *name, char *argument, struct buf *out)
{
    struct lapse_error error = {.message = "the bytes are no such message"};
    if (strcmp(direction, "to-json") == 0) {
        struct slice bytes = slice_of(argument, from_hex(argument, (uint8_t *)argument));
        if (lapse_is_ok(json_of_message(name, bytes, out)))
            printf("%.*s\n", (int)out->len, (const char *)out->data);
        else
            printf("refused: %s\n", error.message);
    } else if (lapse_is_ok(json_to_message(name, slice_str(argument), out, &error))) {
        for (size_t i = 0; i < out->len; i++)
            printf("%02x", out->data[i]);
        printf("\n");
    } else {
        printf("refused: %s\n", error.message);
    }
}

int main(void)
{
    char *line = NULL;
    size_t size = 0;
    ssize_t len;
    struct buf out;
    buf_init(&out, LIMIT_JSON_OUT);
    while ((len = getline(&line, &size, stdin)) > 0) {
        char direction[16], name[128];
        int at = 0;
        line[len - 1] = '\0';
        CHECK(sscanf(line, "%15s %127s %n", direction, name, &at) == 2);
        buf_clear(&out);
        convert_input(direction, name, line + at, &out);
        fflush(stdout);
    }
    buf_free(&out);
    free(line);
    return 0;
}
