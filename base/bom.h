/* Skips the UTF-8 byte order mark, with which some editors and spreadsheets start a text file. */
#ifndef LAPSE_BASE_BOM_H
#define LAPSE_BASE_BOM_H

#include <stdio.h>

#include "base/bytes.h"

#define BOM "\xEF\xBB\xBF"

/* Returns `text` without a leading byte order mark. */
static inline struct slice bom_skip(struct slice text)
{
    return slice_starts_with(text, slice_str(BOM)) ? slice_of(text.data + strlen(BOM), text.len - strlen(BOM)) : text;
}

/* Opens a file for reading, after its byte order mark. Returns NULL if it cannot be opened. The file may be a pipe, so
 * an incomplete mark is consumed too. Use this only for formats that start with an ASCII character, such as JSON. */
static inline FILE *bom_open(const char *path)
{
    FILE *file = fopen(path, "re");
    for (const char *expected = BOM; file != NULL && *expected != '\0'; expected++) {
        const int c = getc(file);
        if (c != (unsigned char)*expected) {
            (void)ungetc(c, file);
            break;
        }
    }
    return file;
}

#endif
