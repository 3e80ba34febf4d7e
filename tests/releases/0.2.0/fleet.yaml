models:
  early-model:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 3
    layout: {tp: 2, pp: 2}
    roles: {prefill: 1, decode: 2}
    pool_tokens: 4096
    context: 128
    kv_type: int8
    client_specials: tokens
    tool_calls: hermes
    reasoning: think
    aliases: [early-alias, shared]
    weight: 9
    keep_answers_s: 600
    hedge: on
    on: ["gpu=h100", "zone=b"]
    spread: rack
    keep_room: on
    price: {input: 0.25, cached: 0.0125, output: 1.50}
  late-model:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 3
    layout: {tp: 2, pp: 2}
    roles: {prefill: 1, decode: 2}
    pool_tokens: 4096
    context: 128
    kv_type: int8
    client_specials: tokens
    tool_calls: hermes
    reasoning: think
    aliases: [late-alias, shared]
    weight: 9
    keep_answers_s: 600
    hedge: on
    on: ["gpu=h100", "zone=b"]
    spread: rack
    keep_room: on
    price: {input: 0.25, cached: 0.0125, output: 1.50}
  tiny:
    path: /tmp/shoal-fixture/tiny.gguf
    replicas: 1
    price: {input: 100.00, cached: 10.00, output: 400.00}
tenants:
  default:
    keys:
      - label: "shoal up"
        hash: "938aa00831cdd2465fc59455ee56a1090b296fd3e578bc1aa8ca254b72e7f21c"
  early:
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    keys:
      - id: "39ae6a24773a"
        label: rotated
        hash: "d238c2a4c13bf2f42e2d41d3c9942ca8bc8a49bb3dadfd1a2cbbdca6bfde2154"
        tier: flex
      - label: plain
        hash: "4e10b7e6b4c5eac1b0d8712f318beefd7a90fde58f27c355ee93882707d51266"
      - label: bound
        hash: "651622e96a16adecf94b2b7ad96b6c8f0c80ccfd44add9ff8396d8cac8979cea"
        models: [tiny, early-model]
        expires: 2126-12-02T17:20:55Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
  late:
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    keys:
      - label: plain
        hash: "72423554b6388200fd2a7c7b8774f1c1ff7d7c7d7dc38450788d9190585541b3"
      - label: bound
        hash: "74738539caa1eb538dc4ed69337f1cfa18b1f82b0419987e1f33e321801691af"
        models: [tiny, late-model]
        expires: 2126-12-02T18:22:50Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
      - id: "89db7dbe6529"
        label: rotated
        hash: "a80b0f9d76cb1e5b81079f1e9f2c7c89aa1a08bd0b1200caef795913198febf7"
        tier: flex
  unreported:
    keys:
      - hash: "d0cf7cf72b01406040983fa7752646d2f81e8a998bc2d95a4fe0dfc5c9a64103"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "late=yes"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}
