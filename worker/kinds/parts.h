/* worker/kinds/parts: the rows, and what their writers and readers have in common. For this room only. */
#ifndef SHOAL_WORKER_KINDS_PARTS_H
#define SHOAL_WORKER_KINDS_PARTS_H

#include "base/json/writer.h"
#include "worker/kinds/kind.h"

extern const struct kind kind_anthropic, kind_completions, kind_llama, kind_onnx, kind_openai, kind_sglang,
    kind_tensorrt, kind_vllm;

#define PARTS_NO_TELEMETRY "DO_NOT_TRACK=1 HF_HUB_DISABLE_TELEMETRY=1 HF_HUB_OFFLINE=1"

/* Sets `variable` to the address where the server's own processes meet: loopback, unless it spans machines. */
void parts_add_host(const struct kind_launch *launch, const char *variable, struct kind_words *environment);
/* Adds --kv-events-config. `member` is the part of its JSON that turns the events on. Adds nothing for data-parallel
 * ranks: each has a cache and an address of its own, and the server chooses among them. */
void parts_add_kv_events(const struct kind_launch *launch, const char *member, struct kind_words *arguments);
void parts_add_ucx(const struct kind_transfer *transfer, struct kind_words *environment); /* its ports and devices */
bool parts_read_lost_peer(struct bytes line, struct bytes *address, struct bytes *why);
struct bytes sglang_store_file_py(void); /* cmake/embed.cmake writes it */
void parts_add_arguments(const struct kind_launch *launch, struct kind_words *arguments); /* the operator's */
bool parts_has_flag(const struct kind_launch *launch, const char *flag);                  /* among those */

struct json_writer parts_begin(struct buf *body); /* a request's object, which json_end closes */
void parts_write_text(struct json_writer *json, const char *key, struct bytes value); /* nothing if it is empty */
void parts_write_ids(struct json_writer *json, const char *key, const uint32_t *ids, size_t count);
void parts_write_image(struct json_writer *json, const char *key, const struct kind_image *image, bool as_url);
/* The sampling fields that vLLM, SGLang and TensorRT-LLM spell alike: not the seed, top_k, lengths or grammar. */
void parts_write_sampling(struct json_writer *json, const struct kind_request *request);
/* Asks for a last event with the usage; with images, also for the prompt's length in the first. */
void parts_write_usage(struct json_writer *json, const struct kind_request *request);

#define PARTS_ONLY_OF_VLLM                                                                                             \
    "structured_outputs|thinking_token_budget|truncate_prompt_tokens|include_stop_str_in_output|return_tokens_as_"     \
    "token_ids|add_special_tokens|use_activation|allowed_token_ids|bad_words|watermarking|logprob_token_ids"
/* Adds a member unless its value is NULL, or its name is among the `lacking` ones, as in "a|b". */
bool parts_write_option(struct json_writer *json, const char *name, const struct json *value, const char *lacking);
void parts_write_passed(const struct kind_request *request, struct json_writer *json); /* with a count in every event */
void parts_write_tokenize(struct bytes text, struct buf *body);
/* Writes "seed", of 31 bits, if the request has one. For a server whose random numbers follow the draws of one request: a
 * resubmission must not repeat the first ones. */
void parts_write_seed(struct json_writer *json, const struct kind_request *request);

/* 0 unless the value is an integer that fits. */
uint32_t parts_read_count(const struct json *value);
/* Keeps letters, digits and ".+-" up to the end of the line, with "-" for a space. */
void parts_read_version(struct bytes text, char version[KIND_VERSION_MAX]);
MUST_CHECK enum status parts_read_about(const struct json *answer, struct kind_facts *facts,
                                        struct error *error); /* "version" */
/* Returns kind_status_of, with the start of the server's message. */
MUST_CHECK enum status parts_read_failure(const struct json *message, int64_t http_status, struct error *error);
/* A finish reason. STATUS_IO: the server gave up. */
MUST_CHECK enum status parts_read_end(const struct json *reason, enum kind_end *end, struct error *error);
/* An event of OpenAI's /v1/completions, with "token_ids" in its choice or without. */
MUST_CHECK enum status parts_read_completion(const struct json *event, struct kind_event *out, struct error *error);

/* In Prometheus' text format: the sum of a metric's samples. False: it has none. */
bool parts_read_metric(struct bytes metrics, const char *name, double *sum);
/* The same sum; NAN: it has none, or is not a count. */
double parts_read_figure(struct bytes metrics, const char *name);
/* Returns how many samples it has, and gives the first ones by their label `engine`. */
uint32_t parts_read_ranks(struct bytes metrics, const char *name, double values[SERVER_RANKS_MAX]);
double parts_figure(double value); /* NAN if it is not a count */
/* As parts_read_metric, of those that have the label, such as source="host". */
double parts_read_labelled(struct bytes metrics, const char *name, const char *label);
/* The number that its first sample has as a label; 0: none. */
uint64_t parts_read_label(struct bytes metrics, const char *name, const char *label);

#endif
