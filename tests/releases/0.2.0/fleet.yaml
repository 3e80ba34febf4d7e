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
        hash: "9eaeb18972db36b1f0ac847c2def45e85f00407bac5da600a8a144d4b7ae918c"
  early:
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    keys:
      - label: plain
        hash: "39b154ad33aba62a7f2ce95e082d017bf2139719e474b4a2e6fb9314935a0c76"
      - id: "7efa500c488b"
        label: rotated
        hash: "a808599b1c452fcf5e5f196248e68378a85af346e3adbb629fcff55a309857c8"
        tier: flex
      - label: bound
        hash: "8f6560624a3c3790ea89cddf934728e4a305f4a30b747385c8587f3b6646ddb5"
        models: [tiny, early-model]
        expires: 2126-12-02T16:57:14Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
  late:
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    keys:
      - label: plain
        hash: "057cc852a97127a01fbdb352704d076c142b22d1df5bfce6660626a3c430d2ce"
      - id: "65ec700f13d0"
        label: rotated
        hash: "c802b3ddc1b9ddd0177b8d2a2f72bb931c59fe7a564bc5eabd9baa67495df55a"
        tier: flex
      - label: bound
        hash: "9571bc907f92077f801bc08c4e16f15cc24a4326017c70fc7992a15d3fe002e9"
        models: [tiny, late-model]
        expires: 2126-12-02T17:59:10Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
  unreported:
    keys:
      - hash: "f9abcae92f1900105636b65262f98cf00882ddbb32ade959627f409d6e519b07"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "late=yes"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}
