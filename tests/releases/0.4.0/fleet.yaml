models:
  early-adapter:
    path: /tmp/shoal-fixture/lora
    base: early-rolling
    tenant: early
    price: {input: 0.00, cached: 0.00, output: 0.00}
  early-foreign:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    replicas_min: 1
    replicas_max: 3
    engine: vllm
    engine_args: ["--max-num-seqs=64"]
    engine_env: ["VLLM_USE_DEEP_GEMM=1"]
    memory_mib: 4096
    gpu_memory_mib: 8192
    kv_transfer: on
    kv_host_mib: 2048
    image_tokens: 900
    on: ["gpu=h100"]
  early-model:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 3
    ttft_ms: 3000
    shrink_after_s: 420
    idle_s: 3600
    priority: 2
    stall_s: 40
    layout: {tp: 2, pp: 2}
    roles: {prefill: 1, decode: 2}
    pool_tokens: 4096
    context: 128
    kv_type: int8
    speculation: off
    adapter_mib: 64
    chat_template: deepseek-v4
    client_specials: tokens
    tool_calls: hermes
    reasoning: think
    embedding_pipeline: legacy
    aliases: [early-alias, shared]
    weight: 9
    route_by_quality: [shared]
    fallback: tiny
    keep_answers_s: 600
    pin_share: "10%"
    hedge: on
    on: ["gpu=h100", "zone=b"]
    spread: rack
    keep_room: on
    roll_share: "30%"
    start_limit_s: 2700
    rollout: {shadow: "5%", canary: "10%,50%", shadow_requests: 20, min_top1: "90%", max_gap: "0.2", step_s: 60}
    price: {input: 0.25, cached: 0.0125, output: 1.50, pinned: 0.50, batch_discount: 50}
  early-rolling:
    path: /tmp/shoal-fixture/second.gguf
    replicas: 1
    context: 128
  early-wide:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    engine: vllm
    layout: {tp: 2, dp: 4}
    on: ["gpu=h100"]
  late-adapter:
    path: /tmp/shoal-fixture/lora
    base: late-rolling
    tenant: late
    price: {input: 0.00, cached: 0.00, output: 0.00}
  late-foreign:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    replicas_min: 1
    replicas_max: 3
    engine: vllm
    engine_args: ["--max-num-seqs=64"]
    engine_env: ["VLLM_USE_DEEP_GEMM=1"]
    memory_mib: 4096
    gpu_memory_mib: 8192
    kv_transfer: on
    kv_host_mib: 2048
    image_tokens: 900
    on: ["gpu=h100"]
  late-model:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 3
    ttft_ms: 3000
    shrink_after_s: 420
    idle_s: 3600
    priority: 2
    stall_s: 40
    layout: {tp: 2, pp: 2}
    roles: {prefill: 1, decode: 2}
    pool_tokens: 4096
    context: 128
    kv_type: int8
    speculation: off
    adapter_mib: 64
    chat_template: deepseek-v4
    client_specials: tokens
    tool_calls: hermes
    reasoning: think
    embedding_pipeline: legacy
    aliases: [late-alias, shared]
    weight: 9
    route_by_quality: [shared]
    fallback: tiny
    keep_answers_s: 600
    pin_share: "10%"
    hedge: on
    on: ["gpu=h100", "zone=b"]
    spread: rack
    keep_room: on
    roll_share: "30%"
    start_limit_s: 2700
    rollout: {shadow: "5%", canary: "10%,50%", shadow_requests: 20, min_top1: "90%", max_gap: "0.2", step_s: 60}
    price: {input: 0.25, cached: 0.0125, output: 1.50, pinned: 0.50, batch_discount: 50}
  late-rolling:
    path: /tmp/shoal-fixture/second.gguf
    replicas: 1
    context: 128
  late-wide:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    engine: vllm
    layout: {tp: 2, dp: 4}
    on: ["gpu=h100"]
  tiny:
    path: /tmp/shoal-fixture/tiny.gguf
    replicas: 1
    price: {input: 100.00, cached: 10.00, output: 400.00}
tenants:
  batches:
    keys:
      - hash: "b7f5eeaa427d5484ee3bdcbd78064f8a5dce94d22f1d2dbc8874fafc641c6f51"
  default:
    keys:
      - label: "shoal up"
        hash: "1cd884b5b288152135a18fc9387be98e7c9f3930b14641133714b7b09a7cc87c"
  early:
    ttft_ms: 4000
    fallback: on
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    per_model:
      tiny:
        budget: {total: 700.00, grace: 2.00}
        limits: {streams: 3}
    keys:
      - label: console
        hash: "2a333d8439e07fefaf3f971dc38393f223938b74198667e56e3242ac81f70f9e"
        scope: view
      - id: "586e8d030f0a"
        label: rotated
        hash: "e32e86478e4f86d203d550e1da31e2afec542da3b28360d52f24b1bb0a05043c"
        tier: flex
      - label: plain
        hash: "d47f4b2c0ed0ba28b22660df8dcb63aabcc64c7954d75345a398639cee102784"
      - label: bound
        hash: "f9584d778109b72a7ed774c78809ab15eb0f3b6cf85e4bd68f550637f2280f1b"
        models: [tiny, early-model]
        expires: 2126-12-05T22:43:42Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
  early-clinic:
    record_s: 86400
    within: "region=eu"
  late:
    ttft_ms: 4000
    fallback: on
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    per_model:
      tiny:
        budget: {total: 700.00, grace: 2.00}
        limits: {streams: 3}
    keys:
      - label: console
        hash: "3144b746defe90f56dc33aca0801ea62a981f09254eec3d37dba73be608e5335"
        scope: view
      - label: bound
        hash: "3cabba0613bd35d64c76110c4bbed7755bc5a73a6575870a7f0db966f5b0f8a1"
        models: [tiny, late-model]
        expires: 2126-12-05T23:45:47Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
      - id: "7713423836bf"
        label: rotated
        hash: "84d5a8f2223cf55219e44a6816059cc52e1922426aa743be312ab9cc2640f66e"
        tier: flex
      - label: plain
        hash: "b83e64fe50a79989390e74dcc4e4756ce2bc7c64d8d48280dffb603fe0399cef"
  late-clinic:
    record_s: 86400
    within: "region=eu"
  unreported:
    keys:
      - hash: "281b73c34ddcff47b18c885b4a2a102fb203b591c3ca558a7d10d5ddf3706ad9"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "region=eu", "late=yes"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}
