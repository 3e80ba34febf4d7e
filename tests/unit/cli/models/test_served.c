/* Promises of cli/models/served: only what is said changes, and what can't be is refused with the words that can. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/local/model_facts.h"
#include "cli/models/served.h"
#include "proto/table.h"
#include "sched/labels.h"
#include "sched/placement/place.h"
#include "text/chat/reasoning.h"
#include "text/chat/toolcall.h"
#include "worker/kinds/kind.h"

static const struct proto_view_model model = {.replicas = 3,
                                              .ranks = 2,
                                              .stages = 1,
                                              .prefill_replicas = 1,
                                              .pool_tokens = 4096,
                                              .kv_type = BYTES_LITERAL("int8"),
                                              .tool_format = BYTES_LITERAL("hermes"),
                                              .client_specials = true};

static struct served_options options;

/* Parses flags with blanks between them, and applies them. */
static enum status give(const char *flags, struct proto_view_model *record, struct error *error)
{
    static const struct opts own = {.usage = "test"};
    static struct served_lists lists;
    static char line[1024];
    char *argv[64] = {line}, *rest, **positional;
    int argc = 1;
    size_t count;
    snprintf(line, sizeof(line), "%s", flags);
    for (char *word = strtok_r(line, " ", &rest); word != NULL; word = strtok_r(NULL, " ", &rest)) {
        argv[argc++] = word;
    }
    const struct opts *opts = served_opts(&own, 0, false, &options, &options);
    const enum status status = opts_parse(opts, argc, argv, &options, &positional, &count, error);
    return status == STATUS_OK ? served_apply(&options, &lists, record, error) : status;
}

static void test_only_what_is_said_changes(void **state)
{
    (void)state;
    struct proto_view_model record = model;
    struct error error = {0};
    assert_int_equal(give("", &record, &error), STATUS_OK);
    assert_false(served_is_said(&options));
    assert_memory_equal(&record, &model, sizeof(model));
    assert_int_equal(give("--replicas 4 --layout pp=2 --tool-calls auto --roles decode=3", &record, &error), STATUS_OK);
    assert_true(served_is_said(&options));
    assert_int_equal(record.replicas, 4);
    assert_int_equal(record.ranks, 1);
    assert_int_equal(record.stages, 2);
    assert_int_equal(record.prefill_replicas, 0);
    assert_int_equal(record.decode_replicas, 3);
    assert_int_equal(record.tool_format.length, 0);
    assert_int_equal(record.pool_tokens, 4096);
    assert_true(bytes_equal(record.kv_type, BYTES_LITERAL("int8")));
    assert_true(record.client_specials);
}

static void test_refusals_name_the_words(void **state)
{
    (void)state;
    static const struct {
        const char *flags, *said;
    } bad[] = {
        {"--layout tp=0", "--layout must be tp=N"},
        {"--layout pp=17", "pp up to 16"},
        {"--roles prefill=2,decode=2", "there are 3 replicas"},
        {"--roles both", "--roles must be prefill=N,decode=N"},
        {"--kv-type int4", "--kv-type must be f32, f16, bf16 or int8"},
        {"--client-specials yes", "--client-specials must be auto, tokens or text"},
        {"--reasoning aloud",
         "--reasoning must be auto, none, think, mistral, seed, minimax, gemma4, harmony, muse or inkling"},
        {"--context 0", "--context must be between 1 and"},
        {"--hedge maybe", "--hedge must be one of off|on"},
        {"--alias a,,b", "must have 1 to 96 bytes"},
        {"--on gpu", "--on: 'gpu' is not a label"},
        {"--on a=1 --on b=1 --on c=1 --on d=1 --on e=1 --on f=1 --on g=1 --on h=1 --on i=1", "'i=1' is one too many"},
        {"--spread a=b", "--spread: 'a=b' is not a label's key"}};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        struct proto_view_model record = model;
        struct error error = {0};
        assert_int_equal(give(bad[i].flags, &record, &error), STATUS_INVALID);
        if (strstr(error.text, bad[i].said) == NULL) {
            fail_msg("\"%s\" does not say \"%s\"", error.text, bad[i].said);
        }
    }
}

static void test_a_list_is_replaced_whole(void **state)
{
    (void)state;
    struct proto_view_model record = model;
    struct error error = {0};
    assert_int_equal(give("--on gpu=a100 --on gpus=8 --on gpu=h100 --alias a --alias b", &record, &error), STATUS_OK);
    assert_int_equal(record.aliases_count, 2);
    assert_int_equal(record.on_count, 2);
    assert_true(bytes_equal(record.on[0].name, BYTES_LITERAL("gpu=h100")));
    assert_int_equal(give("--on=", &record, &error), STATUS_OK);
    assert_int_equal(record.on_count, 0);
    assert_int_equal(record.aliases_count, 2);
}

/* A stored "f16" and an empty text are different records: repeating the flag must not restart engines. */
static void test_the_default_kv_type_is_stored_as_given(void **state)
{
    (void)state;
    struct proto_view_model record = {.kv_type = BYTES_LITERAL("f16"), .memory_bytes = 5};
    struct error error = {0};
    assert_int_equal(give("--kv-type f16 --weight 0", &record, &error), STATUS_OK);
    assert_int_equal(record.memory_bytes, 5);
    assert_int_equal(give("--kv-type int8", &record, &error), STATUS_OK);
    assert_int_equal(record.memory_bytes, 0);
}

static void assert_row_fits(const struct setting *setting, const struct proto_field *field)
{
    static const enum proto_kind kinds[] = {
        [SETTING_NUMBER] = PROTO_KIND_U64, [SETTING_PRICE] = PROTO_KIND_U64, [SETTING_SWITCH] = PROTO_KIND_BOOL,
        [SETTING_WORD] = PROTO_KIND_TEXT,  [SETTING_TEXT] = PROTO_KIND_TEXT, [SETTING_LIST] = PROTO_KIND_LIST};
    assert_true(setting->type < COUNT_OF(kinds));
    assert_int_equal(field->kind, kinds[setting->type]);
    assert_true(setting->most <= field->max);
    for (uint64_t i = 0; setting->type == SETTING_WORD && setting_word_at(setting->words, i).length > 0; i++) {
        assert_true(setting_word_at(setting->words, i).length <= field->max);
    }
    if (setting->type == SETTING_LIST) {
        assert_int_equal(field->count_offset, field->offset + sizeof(struct proto_name *));
        assert_int_equal(field->record()->bytes, sizeof(struct proto_name));
        assert_int_equal(field->record()->fields[0].kind, PROTO_KIND_TEXT);
        assert_in_range(setting->item_bytes_max, 1, field->record()->fields[0].max);
    }
}

static void test_every_field_of_a_model_has_one_row_that_fits(void **state)
{
    (void)state;
    static const char no_settings[] =
        "name|memory_bytes|created_s|changed_index|files|version|weights|on_trial|"
        "private_base|defaults_to_full|cached_follows|cache_generation|capacity_tokens|is_strict|"
        "fallback|withdrawn|withdrawn_index|withdrawn_reason|"
        "rest|rest_index|gave_way_to|demoted|demoted_until_s|demoted_reason|"
        "scaled_prefill|scaled_decode|headroom_permille|start_ms|scaled_s|scaled_reason";
    const struct proto_table *table = proto_table_of_opcode(PROTO_CMD_MODEL_PUT)->fields[0].record();
    for (const struct proto_field *field = table->fields; field < table->fields + table->fields_count; field++) {
        size_t rows = setting_word_position(no_settings, bytes_of_text(field->name)) >= 0;
        for (size_t i = 0; i < settings_count; i++) {
            if (settings[i].offset == field->offset ||
                (field->offset != 0 && settings[i].third_offset == field->offset)) {
                assert_row_fits(&settings[i], field);
                rows++;
            }
        }
        if (rows != 1) {
            fail_msg("view_model.%s has %zu rows in proto/settings_table.c", field->name, rows);
        }
    }
}

/* proto/ can't include the rooms that own these names and limits. */
static void test_the_table_agrees_with_other_rooms(void **state)
{
    (void)state;
    const struct setting *tools = &settings[served_row("tool-calls")], *reasoning = &settings[served_row("reasoning")];
    for (int i = 0; i < TOOLCALL_FORMAT_COUNT; i++) {
        const char *name = toolcall_format_name((enum toolcall_format)i);
        if (setting_word_position(tools->words, bytes_of_text(name)) < 0) {
            fail_msg("tool_calls in proto/settings_table.c lacks %s", name);
        }
    }
    for (int i = 0; i < REASONING_FORMAT_COUNT; i++) {
        const char *name = reasoning_format_name((enum reasoning_format)i);
        if (setting_word_position(reasoning->words, bytes_of_text(name)) < 0) {
            fail_msg("reasoning in proto/settings_table.c lacks %s", name);
        }
    }
    assert_int_equal(setting_word_at(tools->words, 1 + TOOLCALL_FORMAT_COUNT).length, 0); /* and auto */
    assert_int_equal(setting_word_at(reasoning->words, 1 + REASONING_FORMAT_COUNT).length, 0);
    assert_int_equal(settings[served_row("on")].most, LABELS_MAX);
    assert_int_equal(model_facts_kv_type(BYTES_LITERAL("f32")), DECODER_KV_F32);
    assert_int_equal(model_facts_kv_type(BYTES_LITERAL("bf16")), DECODER_KV_BF16);
    assert_int_equal(model_facts_kv_type(BYTES_LITERAL("int8")), DECODER_KV_INT8);
    assert_int_equal(setting_word_position(SETTING_KV_TYPES, BYTES_LITERAL(SETTING_KV_TYPE_DEFAULT)), DECODER_KV_F16);
    assert_int_equal(settings[served_row("kv-type")].otherwise, DECODER_KV_F16);
}

static void test_settings_must_go_with_the_engine(void **state)
{
    (void)state;
    static const struct {
        const char *flags, *said; /* NULL: it is taken */
    } rows[] = {
        {"--engine vllm --layout tp=2 --engine-arg --max-num-seqs --engine-arg=64 --memory-mib 9 --kv-type f16", NULL},
        {"--engine shoal --stall-s 30", NULL},
        {"--engine llama.cpp --layout tp=2,pp=2", "engine llama.cpp does not support pipeline stages"},
        {"--url http://a", "engine shoal does not take a server's address (--url)"},
        {"--engine vllm --url gpu1:8000", "the URL 'gpu1:8000' does not begin with"},
        {"--engine vllm --url http://a/v1 --url http://A:80", "is given twice"},
        {"--engine vllm --url http://me:secret@a", "a URL has a name or a password"},
        {"--engine vllm --url http://a --replicas 2", "one replica per URL"},
        {"--engine vllm --url http://a --layout tp=2", "--layout does not go with --url"},
        {"--engine vllm --served-name m", "--served-name needs --url"},
        {"--engine llama.cpp --roles prefill=1", "engine llama.cpp does not support prefill and decode roles"},
        {"--engine vllm --kv-type int8", "--kv-type"},
        {"--engine sglang --layout dp=4,tp=2 --engine-env A=1,2 --engine-env AB=", NULL},
        {"--layout dp=1", NULL},
        {"--layout dp=2", "engine shoal does not support --layout dp"},
        {"--engine llama.cpp --layout dp=2", "engine llama.cpp does not support --layout dp"},
        {"--engine vllm --layout dp=2,pp=2", "together with pp"},
        {"--engine vllm --layout dp=9,tp=8", "more than 64 GPUs"},
        {"--engine vllm --layout dp=2 --url http://a", "--layout does not go with --url"},
        {"--engine sglang --layout dp=2 --engine-arg=--enable-lora", "together with --enable-lora"},
        {"--engine-env A=1", "engine shoal does not take environment variables"},
        {"--engine vllm --engine-env A", "item 1 must be NAME=VALUE"},
        {"--engine vllm --engine-env A=1 --engine-env A=2", "A is given twice"},
        {"--engine vllm --engine-env CUDA_VISIBLE_DEVICES=1", "set by placement"},
        {"--engine-arg=--enforce-eager", "engine shoal does not take engine arguments"},
        {"--shared-cache on", "--shared-cache"},
        {"--memory-mib 5", "--memory-mib"},
        {"--gpu-memory 8GiB --layout pp=2", "need whole GPUs"},
        {"--gpu-memory 8000", "such as 8GiB"},
        {"--engine tgi", "llama.cpp, sglang, tensorrt-llm, completions, onnx, openai or anthropic"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct proto_view_model record = {.replicas = 2};
        struct error error = {0};
        assert_int_equal(give(rows[i].flags, &record, &error), rows[i].said != NULL ? STATUS_INVALID : STATUS_OK);
        if (rows[i].said != NULL && strstr(error.text, rows[i].said) == NULL) {
            fail_msg("\"%s\" does not say \"%s\"", error.text, rows[i].said);
        }
    }
}

static void test_the_engines_are_our_own_and_the_kinds(void **state)
{
    (void)state;
    size_t count = 0;
    assert_int_equal(setting_word_position(SETTING_ENGINES, BYTES_LITERAL(KIND_OWN)), 0);
    for (; kind_at(count) != NULL; count++) {
        if (setting_word_position(SETTING_ENGINES, bytes_of_text(kind_at(count)->name)) < 0) {
            fail_msg("SETTING_ENGINES in proto/settings.h lacks %s", kind_at(count)->name);
        }
    }
    assert_int_equal(setting_word_at(SETTING_ENGINES, 1 + count).length, 0);
    assert_true(count <= PLACE_KINDS_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_what_is_said_changes),
        cmocka_unit_test(test_refusals_name_the_words),
        cmocka_unit_test(test_a_list_is_replaced_whole),
        cmocka_unit_test(test_the_default_kv_type_is_stored_as_given),
        cmocka_unit_test(test_every_field_of_a_model_has_one_row_that_fits),
        cmocka_unit_test(test_the_table_agrees_with_other_rooms),
        cmocka_unit_test(test_settings_must_go_with_the_engine),
        cmocka_unit_test(test_the_engines_are_our_own_and_the_kinds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
