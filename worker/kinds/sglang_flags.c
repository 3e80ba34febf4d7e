/* worker/kinds/sglang_flags.c: SGLang's flags and variables. See flag_tables.h. */
#include "worker/kinds/flag_tables.h"

/* clang-format off */
const char *const sglang_allowed_arguments[] = {
    "--tool-call-parser", "--reasoning-parser", /* for --pass */
    "--attention-backend", "--attn-dp-size", "--chunked-prefill-size", "--context-length", "--cpu-offload-gb",
    "--cuda-graph-max-bs-decode", "--decode-attention-backend", "--device", "--disable-cuda-graph",
    "--disable-custom-all-reduce", "--disable-overlap-schedule", "--disable-radix-cache", "--dtype",
    "--enable-deterministic-inference", "--enable-dp-lm-head", "--enable-lora", "--enable-mixed-chunk", "--ep-size",
    "--kv-cache-dtype", "--lora-backend", "--lora-target-modules", "--mamba-backend", "--mamba-full-memory-ratio",
    "--mamba-ssm-dtype", "--max-loaded-loras", "--max-lora-rank", "--max-loras-per-batch", "--max-prefill-tokens",
    "--max-running-requests", "--max-total-tokens", "--mem-fraction-static", "--mm-attention-backend",
    "--moe-a2a-backend",
    "--moe-runner-backend", "--page-size", "--prefill-attention-backend", "--quantization", "--sampling-backend",
    "--schedule-conservativeness", "--skip-server-warmup", "--sleep-on-idle", "--speculative-algorithm",
    "--speculative-eagle-topk", "--speculative-num-draft-tokens", "--speculative-num-steps", "--stream-interval",
    "--enable-multimodal", "--log-level", "--random-seed", "--watchdog-timeout",
    /* Variables. */
    TORCH_TUNING_VARIABLES, "SGLANG_ENABLE_JIT_DEEPGEMM", "SGLANG_USE_AITER",
    NULL,
};

const char *const sglang_spellings[] = {
    "--tp", "--tp-size", "--tensor-parallel-size", "--tp-size", "--pp", "--pp-size", "--pipeline-parallel-size", "--pp-size",
    "--dp", "--dp-size", "--data-parallel-size", "--dp-size", "--ep", "--ep-size", "--expert-parallel-size", "--ep-size",
    "--attention-data-parallel-size", "--attn-dp-size", "--speculative-algo", "--speculative-algorithm", NULL,
};

const struct flags_row sglang_flags[] = {
    {"--config", FLAGS_OF_ENGINE, FLAGS_FILE, NULL},
    {"--context-length", FLAGS_OF_ENGINE, FLAGS_PASSED, "context"},
    {"--max-total-tokens", FLAGS_OF_ENGINE, FLAGS_PASSED, "pool_tokens"},
    {"--tp-size", FLAGS_OF_ENGINE, FLAGS_LAYOUT, "tp"},
    {"--pp-size", FLAGS_OF_ENGINE, FLAGS_LAYOUT, "pp"},
    {"--dp-size", FLAGS_OF_ENGINE, FLAGS_LAYOUT, "dp"},
    {"--nnodes", FLAGS_OF_ENGINE, FLAGS_LAYOUT, "nodes"},
    {"--enable-dp-attention", FLAGS_OF_ENGINE, FLAGS_DP_WITHIN_TP, "--attn-dp-size"},
    {"--node-rank --dist-init-addr --nccl-init-addr", FLAGS_OF_ENGINE, FLAGS_DROPPED, FLAGS_NOTE_NODES},
    {"--model --model-path --download-dir", FLAGS_OF_ENGINE, FLAGS_DROPPED, FLAGS_NOTE_MODEL},
    {"--revision", FLAGS_OF_API, FLAGS_DROPPED, FLAGS_NOTE_REVISION},
    {"--is-embedding --incremental-streaming-output --enable-cache-report", FLAGS_OF_ENGINE, FLAGS_DROPPED, FLAGS_NOTE_ALWAYS},
    {"--chat-template", FLAGS_OF_CHATS, FLAGS_TEMPLATE, NULL},
    {"--default-chat-template-kwargs", FLAGS_OF_CHATS, FLAGS_DEFAULT, "chat_template_kwargs"},
    {"--tool-call-parser", FLAGS_OF_CHATS, FLAGS_FORMAT, "tool_calls"},
    {"--reasoning-parser", FLAGS_OF_CHATS, FLAGS_FORMAT, "reasoning"},
    {"--hf-chat-template-name --completion-template --tool-server --enable-strict-thinking --strip-thinking-cache --constrained-json-*",
     FLAGS_OF_CHATS, FLAGS_DROPPED, FLAGS_NOTE_TEXT},
    {"--served-model-name", FLAGS_OF_API, FLAGS_ALIASES, NULL},
    {"--sampling-defaults", FLAGS_OF_API, FLAGS_PLAIN_SAMPLING, "openai"},
    {"--preferred-sampling-params", FLAGS_OF_API, FLAGS_DEFAULT, ""},
    {"--api-key --admin-api-key", FLAGS_OF_API, FLAGS_DROPPED, FLAGS_NOTE_KEYS},
    {"--lora-paths", FLAGS_OF_API, FLAGS_DROPPED, FLAGS_NOTE_ADAPTERS},
    {"--trust-request-* --allow-auto-truncate --return-input-ids --return-output-ids --stream-response-default-include-usage "
     "--enable-response-store --file-storage-path --enable-custom-logit-processor", FLAGS_OF_API, FLAGS_DROPPED, FLAGS_NOTE_TEXT},
    {"--host --port --grpc-* --ssl-* --enable-ssl-refresh --fastapi-root-path --enable-http2 --http2-*", FLAGS_OF_API, FLAGS_DROPPED, FLAGS_NOTE_HTTP},
    {0},
};
/* clang-format on */
