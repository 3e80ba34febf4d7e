/* router/request/access: the log's line about each request that is over: who asked for what, how it ended, and where its time
 * went. Never the text.
 *
 *   event=request req=ID trace=ID status=200 tenant=T path=/v1/chat/completions model=M prompt=12 cached=0
 *   completion=30 queue_ms=1 first_ms=35 total_ms=900 replica=M/1 attempts=1 [cost=0.0012 user=U]
 *
 * What needs no engine has only the first line's part; questions about the router itself that went well, which come
 * every second, are told at the level debug. Pure. */
#ifndef SHOAL_ROUTER_REQUEST_ACCESS_H
#define SHOAL_ROUTER_REQUEST_ACCESS_H

#include <stdint.h>

#include "base/bytes.h"
#include "router/request/trace_context.h"

struct api_http;
struct json;
struct proto_view_key;
struct request;

enum { ACCESS_ID_MAX = 128, ACCESS_USER_MAX = 256 };

/* A request's part of it; zeroed at first. */
struct access {
    char id[ACCESS_ID_MAX + 1]; /* x-request-id: the same in all lines of the log */
    struct trace_context trace;
    uint64_t came_us, came_wall_us; /* its head */
    char tenant[65], key[13];
    char path[65];
    char alias[97]; /* that was asked for; "": none */
    bool logs_user; /* its tenant says so */
    char user[ACCESS_USER_MAX + 1];
    char replica[129];  /* the last one that had it */
    uint64_t placed_us; /* when the first one got it; 0: none did */
    uint64_t first_us;  /* the first token; 0: none came */
    unsigned attempts;
};

/* Of the request's target, what follows its '?' may be anything, and is left out. `key` NULL: it is not known. */
void access_begin(struct access *access, const struct api_http *http, const struct proto_view_key *key);
/* Takes the end user from the body, if logs_user is set. */
void access_name_user(struct access *access, const struct json *body);
void access_placed(struct access *access, const char *replica, uint64_t now_us);
void access_first_token(struct access *access, uint64_t now_us);

/* Of all its answers; of one that was cut short, what had come. */
uint64_t access_new_tokens(const struct request *request);
void access_tell_request(const struct request *request, unsigned http_status, uint64_t now_us);
/* Of a request that was answered at once. */
void access_tell_answer(const struct access *access, unsigned http_status);

#endif
