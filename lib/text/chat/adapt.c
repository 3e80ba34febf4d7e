/* adapt: see adapt.h. Each pass reads a list of messages and writes a new one; their order stands at the end. */
#include "text/chat/adapt.h"

#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/map.h"
#include "base/mem.h"
#include "text/chat/message.h"
#include "text/chat/tools_text.h"

struct pass {
    const struct adapt_options *options;
    const struct json *in;
    size_t count; /* of `in` */
    struct json *out;
    struct buf text; /* scratch */
};

static bool wants(const struct pass *pass, unsigned adaptations)
{
    return (pass->options->adaptations & adaptations) != 0;
}

static bool is_continued(const struct pass *pass, size_t index)
{
    return pass->options->continues && index + 1 == pass->count;
}

/* Empty where there is none; it ends at a zero byte, as keys do. */
static const char *id_of(const struct json *object, const char *member)
{
    const char *id = json_text(json_get(object, member));
    return id != NULL ? id : "";
}

/* ---- single messages */

/* An id gives the same short one in every turn, so the prompt's prefix stays cached. */
static void shorten_id(struct json *object, const char *member)
{
    enum { LENGTH = 9 };
    static const char digits[] = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    const struct bytes id = json_string(json_get(object, member));
    if (id.length == LENGTH && strspn((const char *)id.data, digits) == LENGTH)
        return;
    char made[LENGTH];
    uint64_t hash = hash_xx64(id.data, id.length, 0);
    for (size_t i = 0; i < LENGTH; i++, hash /= sizeof(digits) - 1)
        made[i] = digits[hash % (sizeof(digits) - 1)];
    message_put_text(object, member, bytes_of(made, LENGTH));
}

static struct json *fit_calls(const struct pass *pass, const struct json *calls)
{
    struct json *list = json_new_array();
    for (size_t i = 0; i < json_count(calls); i++) {
        struct json *call = message_copy(json_at(calls, i), NULL);
        const struct json *function = json_get(call, "function"), *arguments = json_get(function, "arguments");
        if (wants(pass, ADAPT_OBJECT_ARGUMENTS) && json_kind(arguments) != JSON_OBJECT) {
            struct json *object = json_new_object(), *fitted = message_copy(function, NULL);
            message_put(object, "arguments", json_share(arguments));
            message_put(fitted, "arguments", object);
            message_put(call, "function", fitted);
        }
        if (wants(pass, ADAPT_SHORT_IDS))
            shorten_id(call, "id");
        json_push(list, call);
    }
    return list;
}

static void fit_members(struct pass *pass)
{
    bool is_late = false;
    for (size_t i = 0; i < pass->count; i++) {
        struct json *message = message_copy(json_at(pass->in, i), NULL);
        if (wants(pass, ADAPT_JOIN_PARTS) && json_kind(json_get(message, "content")) == JSON_ARRAY) {
            buf_clear(&pass->text);
            message_write_text(&pass->text, message);
            message_put_text(message, "content", buf_bytes(&pass->text));
        }
        if (message_calls(message) != NULL)
            message_put(message, "tool_calls", fit_calls(pass, message_calls(message)));
        if (wants(pass, ADAPT_SHORT_IDS) && message_is(message, "tool"))
            shorten_id(message, "tool_call_id");
        is_late = is_late || !message_is(message, "system");
        if (wants(pass, ADAPT_LATE_SYSTEM) && is_late && message_is(message, "system"))
            message_put_text(message, "role", BYTES_LITERAL("user"));
        json_push(pass->out, message);
    }
}

static void give_to_user(struct pass *pass)
{
    for (size_t i = 0; i < pass->count; i++) {
        const struct json *message = json_at(pass->in, i);
        const bool is_reported = wants(pass, ADAPT_TRANSCRIPT) && message_is(message, "assistant") &&
                                 message_calls(message) == NULL && !is_continued(pass, i);
        if (is_reported || (wants(pass, ADAPT_NO_SYSTEM) && message_is(message, "system"))) {
            buf_clear(&pass->text);
            buf_append_text(&pass->text, is_reported ? "You said: " : "");
            message_write_text(&pass->text, message);
            json_push(pass->out, message_new("user", buf_bytes(&pass->text)));
        } else {
            json_push(pass->out, json_share(message));
        }
    }
}

static void fill_empty(struct pass *pass)
{
    for (size_t i = 0; i < pass->count; i++) {
        struct json *message = message_copy(json_at(pass->in, i), NULL);
        if (!message_has_text(message) && message_calls(message) == NULL && !is_continued(pass, i))
            message_put_text(message, "content", BYTES_LITERAL("(empty)"));
        json_push(pass->out, message);
    }
}

/* ---- messages in a row */

/* The first one's other members stay. */
static struct json *joined(struct pass *pass, size_t begin, size_t end)
{
    struct json *made = message_copy(json_at(pass->in, begin), NULL), *calls = json_new_array();
    struct buf thoughts;
    buf_init(&thoughts, JSON_LENGTH_MAX);
    buf_clear(&pass->text);
    for (size_t i = begin; i < end; i++) {
        const struct json *message = json_at(pass->in, i);
        const struct bytes thought = json_string(json_get(message, "reasoning_content"));
        if (message_has_text(message)) {
            buf_append_text(&pass->text, pass->text.length > 0 ? "\n\n" : "");
            message_write_text(&pass->text, message);
        }
        buf_append_text(&thoughts, thoughts.length > 0 && thought.length > 0 ? "\n\n" : "");
        buf_append_bytes(&thoughts, thought);
        for (size_t j = 0; j < json_count(message_calls(message)); j++)
            json_push(calls, json_share(json_at(message_calls(message), j)));
    }
    message_put_text(made, "content", buf_bytes(&pass->text));
    if (thoughts.length > 0)
        message_put_text(made, "reasoning_content", buf_bytes(&thoughts));
    if (json_count(calls) > 0)
        message_put(made, "tool_calls", json_share(calls));
    json_free(calls);
    buf_free(&thoughts);
    return made;
}

static void join_runs(struct pass *pass)
{
    for (size_t begin = 0, end; begin < pass->count; begin = end) {
        const struct json *first = json_at(pass->in, begin);
        const bool joins = !message_is(first, "tool") &&
                           wants(pass, message_is(first, "system") ? ADAPT_JOIN_SYSTEM : ADAPT_JOIN_TURNS);
        end = begin + 1;
        while (joins && end < pass->count && !is_continued(pass, end) &&
               message_is(json_at(pass->in, end), id_of(first, "role")))
            end++;
        json_push(pass->out, end > begin + 1 ? joined(pass, begin, end) : json_share(first));
    }
}

/* As templates count: calls and their results are part of the assistant's turn, which only a text ends. */
static void alternate(struct pass *pass)
{
    bool is_users_turn = true, has_begun = false;
    for (size_t i = 0; i < pass->count; i++) {
        const struct json *message = json_at(pass->in, i);
        const bool is_user = message_is(message, "user");
        if (is_user || message_is(message, "assistant")) {
            if (is_user && !is_users_turn)
                json_push(pass->out, message_new("assistant", BYTES_LITERAL("OK.")));
            if (!is_user && is_users_turn)
                json_push(pass->out, message_new("user", bytes_of_text(has_begun ? "Continue." : "Hello.")));
            is_users_turn = !is_user && message_calls(message) == NULL;
            has_begun = true;
        }
        json_push(pass->out, json_share(message));
    }
}

/* ---- calls and their results */

/* A result belongs to the latest call with its id, or else to the calls that it follows. */
static void pair_results(struct pass *pass)
{
    struct json **turns = mem_new_array(struct json *, pass->count), *open = NULL;
    size_t turns_count = 0;
    struct map owners; /* an id → its turn: a message, and the results of its calls */
    map_init(&owners, SIZE_MAX);
    for (size_t i = 0; i < pass->count; i++) {
        const struct json *message = json_at(pass->in, i), *calls = message_calls(message);
        const bool is_result = message_is(message, "tool");
        struct json *owner = is_result ? map_get(&owners, bytes_of_text(id_of(message, "tool_call_id"))) : NULL;
        if (is_result && (owner != NULL || open != NULL)) {
            json_push(owner != NULL ? owner : open, json_share(message));
            continue;
        }
        struct json *turn = turns[turns_count++] = json_new_array();
        buf_clear(&pass->text);
        if (is_result)
            tools_text_write_result(&pass->text, message);
        json_push(turn, is_result ? message_new("user", buf_bytes(&pass->text)) : json_share(message));
        open = calls != NULL ? turn : NULL;
        for (size_t j = 0; j < json_count(calls); j++)
            CHECK(map_put(&owners, bytes_of_text(id_of(json_at(calls, j), "id")), turn) == STATUS_OK);
    }
    for (size_t i = 0; i < turns_count; i++) {
        for (size_t j = 0; j < json_count(turns[i]); j++)
            json_push(pass->out, json_share(json_at(turns[i], j)));
        json_free(turns[i]);
    }
    map_free(&owners);
    mem_free(turns);
}

static void name_results(struct pass *pass)
{
    struct json *names = json_new_object();
    for (size_t i = 0; i < pass->count; i++) {
        struct json *message = message_copy(json_at(pass->in, i), NULL);
        for (size_t j = 0; j < json_count(message_calls(message)); j++) {
            const struct json *call = json_at(message_calls(message), j);
            message_put(names, id_of(call, "id"), json_share(json_get(json_get(call, "function"), "name")));
        }
        const struct json *name = json_get(names, id_of(message, "tool_call_id"));
        if (message_is(message, "tool") && json_get(message, "name") == NULL)
            message_put(message, "name", name != NULL ? json_share(name) : json_new_text(BYTES_LITERAL("tool")));
        json_push(pass->out, message);
    }
    json_free(names);
}

/* The message at `at` has the calls; its results end before `end`. The first call keeps the text and the thoughts. */
static void split_turn(struct pass *pass, size_t at, size_t end)
{
    const struct json *message = json_at(pass->in, at), *calls = message_calls(message);
    struct map results; /* an id → the first result that has it; others come last */
    bool *is_out = mem_new_array(bool, end - at);
    map_init(&results, SIZE_MAX);
    for (size_t i = end; --i > at;)
        CHECK(map_put(&results, bytes_of_text(id_of(json_at(pass->in, i), "tool_call_id")), &is_out[i - at]) ==
              STATUS_OK);
    for (size_t i = 0; i < json_count(calls); i++) {
        struct json *made = i == 0 ? message_copy(message, NULL) : message_new("assistant", BYTES_LITERAL("")),
                    *one = json_new_array();
        json_push(one, json_share(json_at(calls, i)));
        message_put(made, "tool_calls", one);
        json_push(pass->out, made);
        bool *result = map_remove(&results, bytes_of_text(id_of(json_at(calls, i), "id")));
        if (result != NULL) {
            *result = true;
            json_push(pass->out, json_share(json_at(pass->in, at + (size_t)(result - is_out))));
        }
    }
    for (size_t i = at + 1; i < end; i++)
        if (!is_out[i - at])
            json_push(pass->out, json_share(json_at(pass->in, i)));
    map_free(&results);
    mem_free(is_out);
}

static void split_calls(struct pass *pass)
{
    for (size_t at = 0, end; at < pass->count; at = end) {
        end = at + 1;
        if (json_count(message_calls(json_at(pass->in, at))) < 2 || is_continued(pass, at)) {
            json_push(pass->out, json_share(json_at(pass->in, at)));
            continue;
        }
        while (message_is(json_at(pass->in, end), "tool"))
            end++;
        split_turn(pass, at, end);
    }
}

static void set_text_apart(struct pass *pass)
{
    for (size_t i = 0; i < pass->count; i++) {
        struct json *message = message_copy(json_at(pass->in, i), NULL);
        if (message_calls(message) != NULL && message_has_text(message) && !is_continued(pass, i)) {
            buf_clear(&pass->text);
            message_write_text(&pass->text, message);
            json_push(pass->out, message_new("assistant", buf_bytes(&pass->text)));
            message_put(message, "content", json_share(NULL));
        }
        json_push(pass->out, message);
    }
}

/* ---- tools */

static struct json *whole_tools(const struct json *tools)
{
    struct json *list = json_new_array();
    for (size_t i = 0; i < json_count(tools); i++) {
        struct json *tool = message_copy(json_at(tools, i), NULL);
        struct json *function = message_copy(json_get(tool, "function"), NULL);
        struct json *parameters = message_copy(json_get(function, "parameters"), NULL);
        if (json_kind(json_get(function, "description")) == JSON_NULL)
            message_put_text(function, "description", BYTES_LITERAL(""));
        if (json_kind(json_get(parameters, "type")) == JSON_NULL)
            message_put_text(parameters, "type", BYTES_LITERAL("object"));
        if (json_kind(json_get(parameters, "properties")) == JSON_NULL)
            message_put(parameters, "properties", json_new_object());
        message_put(function, "parameters", parameters);
        message_put(tool, "function", function);
        json_push(list, tool);
    }
    return list;
}

/* ---- the order */

struct step {
    unsigned adaptations; /* it runs for any of them */
    void (*run)(struct pass *pass);
};

static void run_steps(struct json *context, const struct adapt_options *options, const struct step *steps, size_t count)
{
    struct pass pass = {.options = options};
    buf_init(&pass.text, JSON_LENGTH_MAX);
    for (size_t i = 0; i < count; i++) {
        if (!wants(&pass, steps[i].adaptations))
            continue;
        pass.in = json_get(context, "messages");
        pass.count = json_count(pass.in);
        pass.out = json_new_array();
        steps[i].run(&pass);
        message_put(context, "messages", pass.out);
    }
    buf_free(&pass.text);
}

struct json *adapt_context(const struct json *context, const struct adapt_options *options)
{
    static const struct step before_text[] = {
        {ADAPT_JOIN_PARTS | ADAPT_SHORT_IDS | ADAPT_OBJECT_ARGUMENTS | ADAPT_LATE_SYSTEM, fit_members},
        {ADAPT_JOIN_SYSTEM | ADAPT_JOIN_TURNS, join_runs}, /* a call and the text after it are one turn */
        {ADAPT_PAIR_RESULTS, pair_results},
        {ADAPT_NAME_RESULTS, name_results},
    };
    static const struct step after_text[] = {
        {ADAPT_NO_SYSTEM | ADAPT_TRANSCRIPT, give_to_user},
        {ADAPT_JOIN_TURNS, join_runs}, /* what has become the user's meanwhile */
        {ADAPT_TEXT_APART, set_text_apart},
        {ADAPT_ONE_CALL, split_calls},
        {ADAPT_FILL_EMPTY, fill_empty},
        {ADAPT_ALTERNATE, alternate},
    };
    const unsigned wanted = options->adaptations;
    const struct tools_text words = {.format = options->format,
                                     .tools = (wanted & ADAPT_TOOLS_AS_TEXT) != 0,
                                     .calls = (wanted & ADAPT_CALLS_AS_TEXT) != 0,
                                     .results = (wanted & ADAPT_RESULTS_AS_TEXT) != 0};
    struct json *made = message_copy(context, NULL);
    run_steps(made, options, before_text, COUNT_OF(before_text));
    if (words.tools || words.calls || words.results) {
        struct json *in_words = tools_text_build(made, &words);
        json_free(made);
        made = in_words;
    }
    run_steps(made, options, after_text, COUNT_OF(after_text));
    const struct json *tools = json_get(made, "tools");
    if ((wanted & (json_count(tools) > 0 ? ADAPT_WHOLE_TOOLS : ADAPT_EMPTY_TOOLS)) != 0)
        message_put(made, "tools", whole_tools(tools));
    return made;
}
