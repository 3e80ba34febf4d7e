/* record: see record.h. */
#include "router/request/record.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "router/dialects/dialects.h"
#include "router/openai/openai_tier.h"

enum { RECORD_BYTES_MAX = (1 << 20) + (32 << 10), MEMORY_BYTES_MAX = 4 << 20 };

/* Can another router go on with the request's answer? Streams only, of one prompt that isn't echoed. */
static bool is_wanted(const struct request *request)
{
    const struct openai_request *asked = &request->asked;
    return asked->stream && request->endpoint->is_resumable && !asked->echo && !asked->only_scores &&
           !asked->summarizes && !asked->images.are_shown && request->path->may_change_router &&
           openai_request_prompts(asked) == 1 && asked->best_of == asked->n && asked->n <= EVENT_IDS_CHOICES_MAX;
}

/* 1 + what its client was told of the prompt's cached tokens; 0: nothing yet. */
static uint64_t cached_told(const struct request *request)
{
    const struct stream *first = request->streams[0];
    return !first->usage.prompt_counted
               ? 0
               : 1 + (first->usage.prompt_known ? first->usage.prompt_cached : first->cached_tokens);
}

/* False: it is too long, and nobody will. */
static bool write_record(const struct stream *stream, struct buf *out)
{
    const struct request *request = stream->request;
    const struct openai_request *asked = &request->asked;
    struct proto_record_text stops[OPENAI_STOPS_MAX],
        *tools = mem_new_array(struct proto_record_text, asked->tools.count);
    struct buf repeated, types;
    struct error error;
    buf_init(&repeated, RECORD_BYTES_MAX);
    buf_init(&types, RECORD_BYTES_MAX);
    if (asked->tools.types != NULL) {
        json_write_value(&types, asked->tools.types);
    }
    for (size_t i = 0; i < asked->stop_count; i++) {
        stops[i].text = asked->stop[i];
    }
    for (size_t i = 0; i < asked->tools.count; i++) {
        tools[i].text = asked->tools.tools[i].name;
    }
    if (request->answer.dialect->repeated != NULL) {
        request->answer.dialect->repeated(asked, &repeated);
    }
    const struct proto_stream_record record = {
        .id = bytes_of_text(request->answer_id),
        .kind = request->endpoint->record_kind,
        .created_s = request->answer.created_s,
        .model = bytes_of_text(request->model),
        .called = request->answer.model,
        .n = asked->n,
        .max_tokens = stream->max_tokens,
        .asked_tokens = asked->max_tokens,
        .include_usage = asked->include_usage,
        .class = request->class,
        .tells_tier = asked->tells_tier,
        .scores = asked->scores,
        .stops = stops,
        .stops_count = asked->stop_count,
        .tools = tools,
        .tools_count = asked->tools.count,
        .tool_choice = asked->tools.choice,
        .tool_named = asked->tools.named,
        .calls_once = !asked->tools.parallel,
        .tool_format = (uint64_t)(asked->tool_format + 1),
        .reasoning_format = (uint64_t)(asked->reasoning_format + 1),
        .format = asked->format.kind,
        .cached_told = cached_told(request),
        .class_id = request->answer.fingerprint,
        .version = stream->version,
        .weights = request->weights,
        .weights_id = stream->weights_id,
        .adapter_version = request->adapter.version,
        .thinking_budget = asked->thinking_budget,
        .shows_specials = asked->shows_specials,
        .returns_ids = asked->returns_ids,
        .names_by_id = asked->names_by_id,
        .shows_stop = asked->shows_stop,
        .thoughts = asked->thoughts,
        .wants_thoughts = asked->wants_thoughts,
        .repeated = buf_bytes(&repeated),
        .tool_types = buf_bytes(&types),
    };
    const bool fits = !repeated.overflow && !types.overflow &&
                      proto_encode(out, PROTO_STREAM_RECORD, &record, &error) == STATUS_OK &&
                      out->length <= RECORD_BYTES_MAX;
    buf_free(&repeated);
    buf_free(&types);
    mem_free(tools);
    return fits;
}

/* Only whoever has the tenant's secret and the answer's id can ask for the stream. */
void record_name(const struct request *request, uint64_t choice, uint8_t out[RECORD_NAME_BYTES])
{
    uint8_t hash[CRYPTO_HASH_BYTES], number = (uint8_t)choice;
    const struct bytes parts[] = {BYTES_LITERAL("kept stream"), bytes_of_text(request->answer_id),
                                  bytes_of(&number, 1)};
    crypto_blake2b(hash, bytes_of(request->keys.tenant_secret, sizeof(request->keys.tenant_secret)), parts,
                   COUNT_OF(parts));
    memcpy(out, hash, RECORD_NAME_BYTES);
}

void record_attach(struct stream *stream, struct proto_submit *submit, struct record_note *note)
{
    struct request *request = stream->request;
    buf_init(&note->record, PROTO_FRAME_BYTES_MAX);
    if ((stream->replica->features & PROTO_FEATURE_KEEPS) == 0 || !is_wanted(request) ||
        (!request->events.is_on && request->head_sent) || !write_record(stream, &note->record)) {
        return;
    }
    if (!request->events.is_on) {
        event_ids_begin(&request->events, request->answer_id, request->keys.tenant_secret, request->streams_count);
    }
    record_name(request, stream->choice, note->name);
    submit->keep = bytes_of(note->name, sizeof(note->name));
    submit->record = buf_bytes(&note->record);
}

/* ---- and back */

static struct bytes keep_bytes(struct arena *memory, struct bytes bytes)
{
    return bytes.length > 0 ? bytes_of(arena_dup(memory, bytes.data, bytes.length), bytes.length) : (struct bytes){0};
}

static void read_sampling(struct openai_sampling *out, const struct proto_submit *submit)
{
    const struct proto_sampling *sampling = &submit->sampling;
    openai_sampling_init(out);
    out->temperature = sampling->temperature;
    out->top_k = (uint32_t)sampling->top_k;
    out->top_p = sampling->top_p != 0 ? sampling->top_p : 1;
    out->min_p = sampling->min_p;
    out->presence_penalty = sampling->presence_penalty;
    out->frequency_penalty = sampling->frequency_penalty;
    out->repetition_penalty = sampling->repetition_penalty != 0 ? sampling->repetition_penalty : 1;
    out->min_tokens = (uint32_t)sampling->min_tokens;
    out->seed = sampling->seed;
    out->has_seed = !sampling->is_unseeded;
    out->ignore_eos = submit->ignore_eos;
    out->stop_ids = mem_dup(submit->stop_ids, submit->stop_ids_count * sizeof(*submit->stop_ids));
    out->stop_ids_count = submit->stop_ids_count;
    out->biases = mem_dup(submit->biases, submit->biases_count * sizeof(*submit->biases));
    out->biases_count = submit->biases_count;
}

static void read_tools(struct openai_tools *out, const struct proto_stream_record *record)
{
    out->tools = mem_new_array(struct openai_tool, record->tools_count);
    out->count = record->tools_count;
    for (size_t i = 0; i < record->tools_count; i++) {
        out->tools[i].name = record->tools[i].text;
    }
    out->choice = (enum openai_tool_choice)record->tool_choice;
    out->named = record->tool_named;
    out->parallel = !record->calls_once;
    struct error error;
    if (record->tool_types.length > 0 && json_parse(record->tool_types, &out->types, &error) != STATUS_OK) {
        out->types = NULL;
    }
}

static void read_bound(struct request *request, const struct proto_submit *submit)
{
    struct bound *bound = &request->bound;
    bound->kind = (enum proto_grammar)submit->grammar;
    if (submit->grammar_source.length > 0) {
        buf_init(&bound->source, submit->grammar_source.length);
        buf_append_bytes(&bound->source, submit->grammar_source);
    }
    bound->trigger = keep_bytes(request->record, submit->grammar_trigger);
    bound->leads = submit->grammar_trigger_leads;
    bound->space = submit->grammar_space;
}

static void read_asked(struct openai_request *asked, const struct proto_stream_record *record)
{
    struct error error;
    asked->stream = true;
    asked->n = asked->best_of = (uint32_t)record->n;
    asked->include_usage = record->include_usage;
    asked->max_tokens = (uint32_t)record->asked_tokens;
    asked->tells_tier = record->tells_tier;
    asked->scores = (uint32_t)record->scores;
    asked->tool_format = (int)record->tool_format - 1;
    asked->reasoning_format = (int)record->reasoning_format - 1;
    asked->format.kind = (enum proto_grammar)record->format;
    asked->thoughts = (enum openai_thoughts)record->thoughts;
    asked->thinking_budget = (uint32_t)record->thinking_budget;
    asked->shows_specials = record->shows_specials;
    asked->returns_ids = record->returns_ids;
    asked->names_by_id = record->names_by_id;
    asked->shows_stop = record->shows_stop;
    asked->wants_thoughts = record->wants_thoughts;
    asked->stop_count = record->stops_count;
    for (size_t i = 0; i < record->stops_count; i++) {
        asked->stop[i] = record->stops[i].text;
    }
    if (record->repeated.length > 0 && json_parse(record->repeated, &asked->original, &error) != STATUS_OK) {
        asked->original = NULL; /* then it repeats the defaults */
    }
}

/* Numbers that stand for something, and are used as an index. */
static bool is_sound(const struct proto_stream_record *record, const struct proto_submit *submit)
{
    return dialects_find_record(record->kind) != NULL && record->id.length > 0 && record->n > 0 &&
           submit->choice < record->n && record->class < FAIR_CLASSES && record->tool_format <= TOOLCALL_FORMAT_COUNT &&
           record->reasoning_format <= REASONING_FORMAT_COUNT && submit->prompt_tokens > 0 &&
           submit->prompt_tokens <= submit->ids_count && record->max_tokens > 0 &&
           (record->tool_choice != OPENAI_CHOOSE_NAMED || record->tool_named < record->tools_count);
}

bool record_read(struct request *request, const struct proto_submit *submit, struct record_stream *out)
{
    struct proto_message message;
    struct error error;
    struct arena *memory = request->record = mem_new(struct arena);
    arena_init(memory, MEMORY_BYTES_MAX);
    const struct bytes frame = keep_bytes(memory, submit->record);
    if (proto_decode(frame, memory, &message, &error) != STATUS_OK || message.opcode != PROTO_STREAM_RECORD ||
        !is_sound(&message.any.stream_record, submit)) {
        return false;
    }
    const struct proto_stream_record *record = &message.any.stream_record;
    const struct dialect_endpoint *endpoint = dialects_find_record(record->kind);
    request->asked.kind = endpoint->kind;
    read_asked(&request->asked, record);
    read_sampling(&request->asked.sampling, submit);
    read_tools(&request->asked.tools, record);
    read_bound(request, submit);
    request->seed = submit->sampling.seed;
    request->class = (enum fair_class)record->class;
    request_begin_answer(request, endpoint, record->created_s);
    request->answer.model = record->called;
    request->answer.fingerprint = record->class_id;
    request->version = record->version;
    request->weights = record->weights;
    if (submit->adapter.length == sizeof(request->adapter.digest) && submit->adapter_path.length > 0) {
        request_set_adapter(request, submit->adapter_path, submit->adapter.data, record->adapter_version);
    }
    request->answer.hides_thoughts = record->thoughts == OPENAI_THOUGHTS_HIDDEN;
    request->answer.include_usage = record->include_usage;
    request->answer.tier = record->tells_tier ? openai_tier_name(request->class) : NULL;
    *out = (struct record_stream){.model = record->model,
                                  .max_tokens = (uint32_t)record->max_tokens,
                                  .cached_told = record->cached_told,
                                  .weights_id = record->weights_id};
    return true;
}
