#include "node/webhooks/hook_deliver.h"

#include <openssl/crypto.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/thread.h"
#include "net/http_client.h"

/* The receiver's response is discarded. If it exceeds this size, including headers, the attempt is aborted. */
#define RESPONSE_BYTES_MAX (64u * 1024)

struct hook_thread {
    const struct hook_options *options;
    struct mailbox *reply_to;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t wake;
    struct hook_delivery *next;
    bool stopping;
    struct http_client client;
};

/* Converts header lines to libcurl's list. "Expect:" suppresses a header that would cost a round trip. */
static struct curl_slist *header_list(const struct buf *headers)
{
    struct curl_slist *list = curl_slist_append(NULL, "Expect:");
    char *lines = mem_alloc(headers->len + 1), *rest = NULL;
    memcpy(lines, headers->data, headers->len);
    lines[headers->len] = '\0';
    for (char *line = strtok_r(lines, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest))
        list = curl_slist_append(list, line);
    OPENSSL_cleanse(lines, headers->len);
    free(lines);
    CHECK(list != NULL);
    return list;
}

/* Only the HTTP status determines whether the event was accepted. An endless, slow or truncated response body does not
 * change the outcome, because resending an accepted event would not help. */
static void set_outcome(struct http_client *client, CURLcode code, struct hook_delivery *delivery)
{
    delivery->taken = delivery->status >= 200 && delivery->status < 300;
    if (delivery->taken)
        return;
    if (code != CURLE_OK)
        (void)snprintf(delivery->message, sizeof delivery->message, "%s", http_client_fault(client, code));
    else
        (void)snprintf(delivery->message, sizeof delivery->message, "the receiver returned HTTP %ld", delivery->status);
}

static struct hook_delivery *wait_for_delivery(struct hook_thread *thread)
{
    CHECK(pthread_mutex_lock(&thread->lock) == 0);
    while (thread->next == NULL && !thread->stopping)
        CHECK(pthread_cond_wait(&thread->wake, &thread->lock) == 0);
    struct hook_delivery *delivery = thread->next;
    thread->next = NULL;
    CHECK(pthread_mutex_unlock(&thread->lock) == 0);
    return delivery;
}

static void *run_hook_thread(void *arg)
{
    struct hook_thread *thread = arg;
    struct hook_delivery *delivery;
    char name[sizeof "hook-" + LIMIT_POLICY];
    (void)snprintf(name, sizeof name, "hook-%s", thread->options->name);
    thread_set_name(name);
    http_client_open(&thread->client, thread->options->ca_file, RESPONSE_BYTES_MAX, true);
    while ((delivery = wait_for_delivery(thread)) != NULL) {
        struct http_request request = {.url = thread->options->url,
                                       .headers = header_list(&delivery->headers),
                                       .posts = true,
                                       .body = buf_slice(&delivery->body),
                                       .timeout_ms = (uint32_t)thread->options->timeout_ms};
        delivery->message[0] = '\0';
        CURLcode code = http_client_send(&thread->client, &request, &delivery->status);
        set_outcome(&thread->client, code, delivery);
        delivery->retry_after_ms = http_client_retry_after_ms(&thread->client);
        curl_slist_free_all(request.headers);
        mailbox_post_response(thread->reply_to, &delivery->mail);
    }
    http_client_close(&thread->client);
    return NULL;
}

struct hook_thread *hook_thread_start(const struct hook_options *options, struct mailbox *reply_to)
{
    struct hook_thread *thread = mem_calloc(1, sizeof *thread);
    thread->options = options;
    thread->reply_to = reply_to;
    CHECK(pthread_mutex_init(&thread->lock, NULL) == 0 && pthread_cond_init(&thread->wake, NULL) == 0);
    if (thread_start(&thread->thread, run_hook_thread, thread) == 0)
        return thread;
    CHECK(pthread_mutex_destroy(&thread->lock) == 0 && pthread_cond_destroy(&thread->wake) == 0);
    free(thread);
    return NULL;
}

void hook_deliver(struct hook_thread *thread, struct hook_delivery *delivery)
{
    CHECK(pthread_mutex_lock(&thread->lock) == 0);
    CHECK(thread->next == NULL);
    thread->next = delivery;
    CHECK(pthread_cond_signal(&thread->wake) == 0 && pthread_mutex_unlock(&thread->lock) == 0);
}

void hook_thread_break_off(struct hook_thread *thread)
{
    if (thread != NULL)
        http_client_break_off(&thread->client);
}

void hook_thread_stop(struct hook_thread *thread)
{
    if (thread == NULL)
        return;
    hook_thread_break_off(thread);
    CHECK(pthread_mutex_lock(&thread->lock) == 0);
    thread->stopping = true;
    CHECK(pthread_cond_signal(&thread->wake) == 0 && pthread_mutex_unlock(&thread->lock) == 0);
    CHECK(pthread_join(thread->thread, NULL) == 0);
    CHECK(pthread_mutex_destroy(&thread->lock) == 0 && pthread_cond_destroy(&thread->wake) == 0);
    free(thread);
}
