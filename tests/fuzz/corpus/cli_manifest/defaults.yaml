models:
  tiny:
    path: /models/tiny.gguf
    request_defaults:
      max_tokens: 4k
      temperature: .6
      skip_special_tokens: False
      stop: [No, "1"]
      chat_template_kwargs: {enable_thinking: off, sizes: [-1_000., +.5e3, Null]}
