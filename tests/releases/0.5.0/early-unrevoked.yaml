models:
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
  early-wide:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    engine: vllm
    engine_build: nightly
    layout: {tp: 2, dp: 4}
    on: ["gpu=h100"]
  tiny:
    path: /tmp/shoal-fixture/tiny.gguf
    replicas: 1
    price: {input: 100.00, cached: 10.00, output: 400.00}
tenants:
  default:
    keys:
      - label: "shoal up"
        hash: "178dd1a7b3615e6a8b1e33b9063f375795cedaafd246ef380f8be61e2a6f4f89"
  early:
    keys:
      - label: revoked
        hash: "01802d10d8af7815f074bacd1db2f419598839dff22dc9109cc2f01b46cbac8f"
      - label: bound
        hash: "3781a8f96b7b35672e6ac3faad64de143faa44ee827f7601a08ce5316661d551"
        models: [tiny, early-model]
        expires: 2126-12-07T12:32:37Z
        tier: priority
      - id: "6bff7e458da1"
        label: rotated
        hash: "f688f04d4859437235cedf04957e72ab04b72840aacc7ddc0f15228869419431"
        tier: flex
      - label: plain
        hash: "ee1a1901fbd1eb016e975d9a53721021fc6d96636e8798a86277c76ec1a30c53"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "region=eu"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}