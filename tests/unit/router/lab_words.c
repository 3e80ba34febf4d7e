/* lab_words: the text side of the lab's models: a vocabulary of 256 bytes and one control token, and a small template. */
#include "base/mem.h"
#include "model/desc.h"
#include "tests/unit/router/lab.h"
#include "text/chat/template.h"

static struct model_desc *make_desc(void)
{
    static uint8_t bytes[256];
    struct model_desc *desc = mem_new(struct model_desc);
    desc->vocab = mem_new(struct vocab);
    desc->vocab->count = LAB_EOS + 1;
    desc->vocab->tokens = mem_new_array(struct vocab_token, LAB_EOS + 1);
    for (size_t i = 0; i < 256; i++) {
        bytes[i] = (uint8_t)i;
        desc->vocab->tokens[i] = (struct vocab_token){.piece = bytes_of(&bytes[i], 1), .bytes = bytes_of(&bytes[i], 1)};
    }
    desc->vocab->tokens[LAB_EOS] = (struct vocab_token){.piece = BYTES_LITERAL("<|end|>"), .kind = VOCAB_CONTROL};
    desc->tokenizer.model = VOCAB_MODEL_BPE_BYTES;
    desc->tokenizer.unk_id = -1;
    desc->bos_id = -1;
    desc->sampling = (struct model_sampling){-1, -1, -1, -1, -1};
    desc->eos_ids[0] = LAB_EOS;
    desc->eos_count = 1;
    desc->vocab_size = LAB_EOS + 1;
    desc->context_tokens = LAB_CONTEXT;
    return desc;
}

struct text_model *lab_words_new(void)
{
    struct text_model *words = mem_new(struct text_model);
    struct error why = {0};
    words->users = 1;
    words->desc = make_desc();
    if (tokenizer_new(words->desc, &words->tokenizer, &why) != STATUS_OK) {
        fail_msg("%s", why.text);
    }
    const struct bytes template =
        BYTES_LITERAL("{% for message in messages %}{{ message.role }}:{{ message.content }}<|end|>{% endfor %}"
                      "{% if add_generation_prompt %}assistant:{% endif %}");
    if (template_parse(template, &words->template, &why) != STATUS_OK) {
        fail_msg("%s", why.text);
    }
    conversation_probe(&words->fit, words->template, TOOLCALL_NONE);
    words->reuse = text_reuse_new(words->tokenizer, TEXT_MODEL_REUSE_BYTES_MAX);
    return words;
}

/* model_close does not know a description made by hand. */
void lab_words_free(struct text_model *words)
{
    assert_int_equal(words->users, 1);
    template_free(words->template);
    text_reuse_free(words->reuse);
    tokenizer_free(words->tokenizer);
    mem_free(words->desc->vocab->tokens);
    mem_free(words->desc->vocab);
    mem_free(words->desc);
    mem_free(words);
}

struct bytes lab_prompt_text(const struct openai_request *request, size_t prompt)
{
    if (request->kind == OPENAI_COMPLETION || request->kind == OPENAI_EMBEDDING) {
        return request->prompts[prompt].text;
    }
    const struct json *messages = json_get(request->context, "messages");
    return json_string(json_get(json_at(messages, json_count(messages) - 1), "content"));
}
