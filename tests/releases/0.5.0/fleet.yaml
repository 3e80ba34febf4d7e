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
    request_defaults: "{\"temperature\":0.5}"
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
    engine_build: nightly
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
    request_defaults: "{\"temperature\":0.5}"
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
    engine_build: nightly
    layout: {tp: 2, dp: 4}
    on: ["gpu=h100"]
  on-gpus:
    path: /tmp/shoal-fixture/first.gguf
    replicas: 1
    engine: vllm
    gpu_memory_mib: 8192
    layout: {tp: 2}
  tiny:
    path: /tmp/shoal-fixture/tiny.gguf
    replicas: 1
    price: {input: 100.00, cached: 10.00, output: 400.00}
tenants:
  batches:
    store_responses_s: 315360000
    keys:
      - hash: "edd95b58f03c23b9f156be313a5e5ba34f97a3dff34a636d4cb9d7da00b6e122"
  default:
    keys:
      - label: "shoal up"
        hash: "178dd1a7b3615e6a8b1e33b9063f375795cedaafd246ef380f8be61e2a6f4f89"
  early:
    ttft_ms: 4000
    fallback: on
    log_users: on
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    per_model:
      tiny:
        budget: {total: 700.00, grace: 2.00}
        limits: {streams: 3}
    keys:
      - label: bound
        hash: "3781a8f96b7b35672e6ac3faad64de143faa44ee827f7601a08ce5316661d551"
        models: [tiny, early-model]
        expires: 2126-12-07T12:32:37Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
      - id: "6bff7e458da1"
        label: rotated
        hash: "f688f04d4859437235cedf04957e72ab04b72840aacc7ddc0f15228869419431"
        tier: flex
      - label: console
        hash: "e354aca65e81d9b3babbe14124a0054fb7b1699db2391f882f9d00738e1a5f3e"
        scope: view
      - label: plain
        hash: "ee1a1901fbd1eb016e975d9a53721021fc6d96636e8798a86277c76ec1a30c53"
  early-clinic:
    record_s: 86400
    within: "region=eu"
  late:
    ttft_ms: 4000
    fallback: on
    log_users: on
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    per_model:
      tiny:
        budget: {total: 700.00, grace: 2.00}
        limits: {streams: 3}
    keys:
      - label: console
        hash: "295f337acc7a5815fbd055541f5e98bb7a99ab2023271f8cadb1a7fbd5e049c3"
        scope: view
      - id: "511ad82206fd"
        label: rotated
        hash: "20f1479fd1303bd9313afe84753d56c58acb50ca8fabb0bc6c95c4e438c573a9"
        tier: flex
      - label: plain
        hash: "79099229047f791b4f6f88a37e02d09fd82c8c5358df94769908f39be543341c"
      - label: bound
        hash: "a494ddc1ce5963c7b711b0a13f4fcc9730db442c6a0d60e259a9a7b78bfd0fa8"
        models: [tiny, late-model]
        expires: 2126-12-07T13:34:49Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
  late-clinic:
    record_s: 86400
    within: "region=eu"
  unreported:
    keys:
      - hash: "9544025e18f883083e8b1e6426511430760fd5399611ca5117f198f2ea175682"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "region=eu", "late=yes"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}
