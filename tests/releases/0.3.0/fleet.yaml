models:
  early-adapter:
    path: /tmp/shoal-fixture/lora
    base: early-rolling
  early-foreign:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    replicas_min: 1
    replicas_max: 3
    engine: vllm
    engine_args: ["--max-num-seqs=64"]
    memory_mib: 4096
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
    client_specials: tokens
    tool_calls: hermes
    reasoning: think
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
    rollout: {shadow: "5%", canary: "10%,50%", shadow_requests: 20, min_top1: "90%", max_gap: "0.2", step_s: 60}
    price: {input: 0.25, cached: 0.0125, output: 1.50, pinned: 0.50, batch_discount: 50}
  early-rolling:
    path: /tmp/shoal-fixture/second.gguf
    replicas: 1
    context: 128
  late-adapter:
    path: /tmp/shoal-fixture/lora
    base: late-rolling
  late-foreign:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    replicas_min: 1
    replicas_max: 3
    engine: vllm
    engine_args: ["--max-num-seqs=64"]
    memory_mib: 4096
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
    client_specials: tokens
    tool_calls: hermes
    reasoning: think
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
    rollout: {shadow: "5%", canary: "10%,50%", shadow_requests: 20, min_top1: "90%", max_gap: "0.2", step_s: 60}
    price: {input: 0.25, cached: 0.0125, output: 1.50, pinned: 0.50, batch_discount: 50}
  late-rolling:
    path: /tmp/shoal-fixture/second.gguf
    replicas: 1
    context: 128
  tiny:
    path: /tmp/shoal-fixture/tiny.gguf
    replicas: 1
    price: {input: 100.00, cached: 10.00, output: 400.00}
tenants:
  batches:
    keys:
      - hash: "1d562697c52a33ca5290672686e359064a6a9ffbcc61a499445fa74c22d825e4"
  default:
    keys:
      - label: "shoal up"
        hash: "70f33acf7f8f13a857a89ab75c5da9064bcada7d0894788606e9c857171a7014"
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
      - label: bound
        hash: "57bc351e0784a6bd0d5c14d06a8d3242a9ce38c6f6e18763ba2c4e0b37d365d7"
        models: [tiny, early-model]
        expires: 2126-12-04T01:36:52Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
      - label: console
        hash: "88c41c3b676d753bc27c82234282ce8fb1b2ce6508d89d0ecab2642fbc503551"
        scope: view
      - label: plain
        hash: "95a3e249ba3452ae11b31fafda467269dea090a27d83e3bd211b92556278efca"
      - id: "eb2af73d0d4d"
        label: rotated
        hash: "a51aa3ee8e09dbb02d6fda9c648cfd1619ace87f65c8dcf6c006986653dd39f4"
        tier: flex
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
      - id: "536c5b0c852d"
        label: rotated
        hash: "abf5cdf55aaa038b6a77d2a77750c13b126092eb763ab2954d85c3b5cbb8c111"
        tier: flex
      - label: bound
        hash: "abe18d5a97666e4d7b855592c0d7b855afc350a66079ab8f244ea7aef735ce5c"
        models: [tiny, late-model]
        expires: 2126-12-04T02:38:56Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
      - label: console
        hash: "bd80be0f98f081271fac3dd30c45e7df0acd330a2ec66936d1b86831430da8a7"
        scope: view
      - label: plain
        hash: "c44e388f005f0ad1eb70e2334823d0b79c05e8b6fa9c4a6b028b798481de65a1"
  late-clinic:
    record_s: 86400
    within: "region=eu"
  unreported:
    keys:
      - hash: "b2ef626935e872d05812ea5f15618e64022e99e89098fba0981e0a0ec5e94e49"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "region=eu", "late=yes"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}
