/* Prints the grants and locks of a resource, followed by the next EVENTS changes. The client reconnects
 * automatically. After on_resync, the earlier output is obsolete.
 *
 *   cc watch.c $(pkg-config --cflags --libs lapse) -pthread -o watch
 *   LAPSE_ENDPOINTS=... LAPSE_CERTIFICATE=... LAPSE_KEY=... LAPSE_CA_FILE=... ./watch 'db/prod/' EVENTS
 *
 * Append an asterisk to the resource in this command to watch everything below db/prod. */
#include <inttypes.h>
#include <lapse.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>

struct watching {
    long left;
    sem_t done;
    int code;
};

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *event)
{
    struct watching *w = arg;
    if (w->left == 0)
        return;
    printf("%" PRIu64 "/%" PRIu64 " %s", epoch, event->revision, lapse_event_type_name(event->type));
    if (event->grant != NULL)
        printf(" %s %s", event->grant->id, event->grant->resource);
    if (event->lock != NULL)
        printf(" %s", event->lock->name);
    putchar('\n');
    fflush(stdout);
    if (--w->left == 0)
        sem_post(&w->done);
}

static void on_resync(void *arg, const char *reason)
{
    (void)arg;
    printf("resynchronizing, discard the output above: %s\n", reason);
}

static void on_snapshot_grant(void *arg, const struct lapse_grant *grant)
{
    (void)arg;
    printf("%s is %s: %s on %s\n", grant->id, lapse_grant_state_name(grant->state), grant->subject, grant->resource);
}

static void on_snapshot_lock(void *arg, const struct lapse_lock *lock)
{
    (void)arg;
    printf("%s is locked\n", lock->name);
}

static void on_snapshot_end(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    struct watching *w = arg;
    (void)time_ms;
    printf("as of %" PRIu64 "/%" PRIu64 "\n", epoch, revision);
    if (w->left == 0)
        sem_post(&w->done);
}

static void on_end(void *arg, const struct lapse_error *why)
{
    struct watching *w = arg;
    if (why->code != LAPSE_CANCELLED) {
        fprintf(stderr, "watch: %s\n", why->message);
        w->code = 1;
        sem_post(&w->done);
    }
}

int main(int argc, char **argv)
{
    struct lapse_client_options options = {.endpoints = getenv("LAPSE_ENDPOINTS"),
                                           .certificate = getenv("LAPSE_CERTIFICATE"),
                                           .key = getenv("LAPSE_KEY"),
                                           .ca_file = getenv("LAPSE_CA_FILE")};
    static const struct lapse_watch_callbacks callbacks = {.on_event = on_event,
                                                           .on_resync = on_resync,
                                                           .on_snapshot_grant = on_snapshot_grant,
                                                           .on_snapshot_lock = on_snapshot_lock,
                                                           .on_snapshot_end = on_snapshot_end,
                                                           .on_end = on_end};
    struct lapse_client *client;
    struct lapse_watch *watch;
    struct lapse_error error;

    if (argc != 3) {
        fprintf(stderr, "Usage: watch RESOURCE EVENTS\n");
        return 64;
    }
    if (!lapse_is_ok(lapse_client_new(&options, &client, &error))) {
        fprintf(stderr, "watch: %s\n", error.message);
        return 1;
    }
    struct watching w = {.left = strtol(argv[2], NULL, 10)};
    struct lapse_watch_options what = {.scope = {.resource = argv[1]}, .snapshot = true};
    sem_init(&w.done, 0, 0);
    if (!lapse_is_ok(lapse_watch_start(client, &what, &callbacks, &w, &watch, &error))) {
        fprintf(stderr, "watch: %s\n", error.message);
        lapse_client_free(client);
        return 1;
    }
    sem_wait(&w.done);
    lapse_watch_stop(watch);
    lapse_client_free(client); /* No callback uses `w` after this call returns. */
    sem_destroy(&w.done);
    return w.code;
}
