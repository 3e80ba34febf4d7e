/* Which types of weights GGUF files may have, and what is said of the others. */
#include "model/gguf_types.h"
#include "tests/unit/model/support.h"

static void types_are_found_by_their_number(void **state)
{
    (void)state;
    enum model_type type = MODEL_F32;
    assert_true(gguf_type_of(14, &type));
    assert_int_equal(type, MODEL_Q6_K);
    assert_false(gguf_type_of(21, &type));
    assert_false(gguf_type_of(UINT32_MAX, &type));
}

static void a_refusal_names_each_type_once(void **state)
{
    (void)state;
    static const struct {
        uint32_t numbers[4];
        const char *says;
    } cases[] = {
        {{17, 17, 17, 17}, "weights of type IQ2_XS aren't supported; shoal reads F32, F16, "},
        {{21, 17, 21, 17}, "weights of type IQ2_XS and IQ3_S aren't"},
        {{21, 17, 5, 5}, "weights of type 5, IQ2_XS and IQ3_S aren't"},
        {{63, 64, UINT32_MAX, 1000}, "weights of type 63 or higher aren't"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        uint64_t bits = 0;
        char text[GGUF_TYPES_TEXT_MAX];
        for (size_t j = 0; j < COUNT_OF(cases[i].numbers); j++)
            bits |= gguf_type_bit(cases[i].numbers[j]);
        if (strncmp(gguf_types_refusal(bits, text), cases[i].says, strlen(cases[i].says)) != 0)
            fail_msg("wanted '%s…', got '%s'", cases[i].says, text);
    }
    char text[GGUF_TYPES_TEXT_MAX];
    assert_true(strlen(gguf_types_refusal(UINT64_MAX, text)) < sizeof text - 1); /* all at once still fit */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(types_are_found_by_their_number),
        cmocka_unit_test(a_refusal_names_each_type_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
