/* Images get their places in the prompt, however a template writes them and whatever it makes of tools' results. */
#include "tests/unit/router/lab_images.h"

/* Control tokens, with the ids from 1. */
static const char *const CONTROLS[] = {"<start>", "<pad>", "<end>"};

#define EACH(body) "{% for m in messages %}{{ m.role[0] }}:" body ";{% endfor %}"
#define PARTS(image, text)                                                                                             \
    "{% for p in m.content %}{% if p.type == 'image' %}" image "{% else %}" text "{% endif %}{% endfor %}"
#define EITHER(image, text) "{% if m.content is string %}{{ m.content }}{% else %}" PARTS(image, text) "{% endif %}"
#define KNOWS_TOOLS         "{% for t in tools or [] %}{{ t.function.name }}{% endfor %}"
#define CALLS               "{% for c in m.tool_calls or [] %}{{ c.function.arguments }}{% endfor %}"

#define USER "{'role':'user','content':[" LAB_IMAGE("AAAA") ",{'type':'text','text':'<pad>'}]}"
#define CALL "{'role':'assistant','tool_calls':[{'id':'c','function':{'name':'f','arguments':''}}]}"
#define TOOL "{'role':'tool','tool_call_id':'c','content':[" LAB_IMAGE("BBBB") "]}"

/* The prompt is spelled with each image's number, and with ( and ) for the tokens around it. NULL: it writes no images. */
static void expect(const char *template, const char *messages, const char *wanted)
{
    struct text_model *words = lab_words_new();
    struct openai_request request;
    struct openai_error error;
    struct error why;
    struct ids ids;
    char text[1024];
    for (size_t i = 0; i < COUNT_OF(CONTROLS); i++) {
        words->desc->vocab->tokens[i + 1] =
            (struct vocab_token){.piece = bytes_of_text(CONTROLS[i]), .kind = VOCAB_CONTROL};
    }
    template_free(words->template);
    text_reuse_free(words->reuse);
    tokenizer_free(words->tokenizer);
    assert_int_equal(tokenizer_new(words->desc, &words->tokenizer, &why), STATUS_OK);
    assert_int_equal(template_parse(bytes_of_text(template), &words->template, &why), STATUS_OK);
    words->reuse = text_reuse_new(words->tokenizer, TEXT_MODEL_REUSE_BYTES_MAX);
    conversation_probe(&words->fit, words->template, TOOLCALL_NONE);
    words->image = chat_images_probe(words->template, words->desc, words->tokenizer, 99);
    assert_int_equal(words->image.placeholder, wanted != NULL ? 2 : 0);
    (void)snprintf(text, sizeof(text), "{'model':'m','messages':[%s]}", messages);
    for (char *at = text; (at = strchr(at, '\'')) != NULL;) {
        *at = '"';
    }
    assert_true(openai_request_read(&request, OPENAI_CHAT, bytes_of_text(text), &error));
    request.images.are_shown = wanted != NULL;
    ids_init(&ids, sizeof(text) - 1);
    assert_int_equal(text_model_encode(words, &request, 0, 0, &ids, &error), wanted != NULL);
    for (size_t i = 0; i < ids.count; i++) {
        const uint32_t id = ids.data[i];
        text[i] = (char)(image_is_id(id) ? '0' + (id != image_id(request.images.items[0].digest))
                         : id <= 3       ? "?(!)"[id]
                                         : (int)id);
    }
    text[ids.count] = '\0';
    if (wanted != NULL) {
        assert_string_equal(text, wanted);
    }
    ids_free(&ids);
    openai_request_free(&request);
    lab_words_free(words);
}

static void a_users_image_is_written_by_the_template(void **state)
{
    (void)state;
    /* In the manner of Qwen-VL, Gemma 3, Pixtral and SmolVLM. */
    expect(EACH(EITHER("<start><pad><end>", "{{ p.text }}")), USER, "u:(0)<pad>;");
    expect(EACH(EITHER("<pad>", "{{ p.text | trim }}")), USER, "u:0<pad>;");
    expect(
        EACH("{% if m.role != 'user' %}{{ '' + m.content }}{% else %}" EITHER("<pad>", "{{ p.text }}") "{% endif %}"),
        USER, "u:0<pad>;");
    expect(EACH("{{ '' if m.content[0].type == 'image' else ' ' }}" PARTS("<pad>", "{{ p.text }}")), USER, "u:0<pad>;");
    expect(EACH("{{ m.content }}"), USER, NULL);
    expect(EACH(EITHER("(a picture)", "{{ p.text }}")), USER, NULL);
}

static void a_tools_image_keeps_its_place(void **state)
{
    (void)state;
    expect(EACH(PARTS("<pad>", "{{ p.text }}")), USER "," TOOL, "u:0<pad>;u:<tool_response>\n1\n</tool_response>;");
    expect(KNOWS_TOOLS EACH(CALLS "{% if m.role == 'tool' %}{{ '' + m.content }}{% else %}" EITHER(
               "<start><pad><end>", "{{ p.text }}") "{% endif %}"),
           USER "," CALL "," TOOL, "u:(0)\n<pad>;a:{};t:(1);");
    /* A result is moved to its call, past another image. */
    expect(
        KNOWS_TOOLS EACH(
            CALLS
            "{% if m.role == 'tool' and loop.previtem.role == 'user' %}{{ raise_exception('order') }}{% endif %}" PARTS(
                "<pad>", "{{ p.text }}")),
        CALL "," USER "," TOOL, "a:{};t:1;u:0\n<pad>;");
}

static bool read_url(struct openai_request *request, const char *type, const char *url)
{
    struct openai_error error;
    char body[512];
    (void)snprintf(
        body, sizeof(body),
        "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":\"%s\",\"%s\":{\"url\":\"%s\"}}]}]}",
        type, type, url);
    return openai_request_read(request, OPENAI_CHAT, bytes_of_text(body), &error);
}

/* Browsers name the codecs, and don't escape the comma between two. */
static void a_data_url_may_have_parameters(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        {"audio_url", "data:audio/webm;codecs=opus;base64,AAAA", "data:audio/webm;base64,AAAA"},
        {"video_url", "data:video/webm;codecs=vp8,opus;base64,AAAA", "data:video/webm;base64,AAAA"},
        {"video_url", "data:video/mp4; codecs=\\\"avc1.42, mp4a\\\";base64,AAAA", "data:video/mp4;base64,AAAA"},
        {"video_url", "data:video/jpeg;base64,AAAA,BBBB", "data:video/jpeg;base64,AAAA,BBBB"},
        {"audio_url", "data:audio/webm;codecs=opus,AAAA"},
        {"audio_url", "data:audio/webm;codecs=opus;base64,"},
        {"audio_url", "data:audio/webm;base64,AA;base64,AA"},
        {"audio_url", "data://;a=b;base64,AAAA"},
        {"audio_url", "data:a:b;a=b;base64,AAAA"},
    };
    struct openai_request request;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_int_equal(read_url(&request, cases[i][0], cases[i][1]), cases[i][2] != NULL);
        if (cases[i][2] != NULL) {
            const struct json *content = json_get(json_at(json_get(request.context, "messages"), 0), "content");
            assert_string_equal(json_text(json_get(json_get(json_at(content, 0), cases[i][0]), "url")), cases[i][2]);
            openai_request_free(&request);
        }
    }
}

static void an_images_url_may_have_parameters(void **state)
{
    (void)state;
    struct openai_request request;
    assert_true(read_url(&request, "image_url", "data:image/gif;name=a,b.gif;base64," LAB_GIF("")));
    openai_request_free(&request);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_users_image_is_written_by_the_template),
        cmocka_unit_test(a_tools_image_keeps_its_place),
        cmocka_unit_test(a_data_url_may_have_parameters),
        cmocka_unit_test(an_images_url_may_have_parameters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
