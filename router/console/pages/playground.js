// The playground: real requests to one model, or to two side by side.

const IMAGE_TYPES = ["image/png", "image/jpeg", "image/webp", "image/gif"], IMAGE_BYTES_MAX = 20 << 20;
const HINTS = { embeddings: "One text a line. Shift+Enter adds a line.", rerank: "A query, then one document a line. Shift+Enter adds a line." };

// A turn is {text, images, answers}, with an answer for each of `models`, which are {name, task}.
const newChat = () => ({ models: [], takesImages: false, turns: [], images: [], abort: null, settings: { system: "", temperature: "", top_p: "", max_tokens: "" } });
let chat = newChat();

// [path, body] for the last of the turns.
function callOf({ name: model, task }, turns, { system, ...numbers } = {}, side = 0) {
  const lines = turns.at(-1).text.split("\n").filter((line) => line.trim());
  if (task === "embeddings") return ["v1/embeddings", { model, input: lines }];
  if (task === "rerank") return ["v1/rerank", { model, query: lines[0], documents: lines.slice(1) }];
  const messages = turns.flatMap(({ text, images = [], answers }, i) => {
    const content = images.length ? [...images.map((url) => ({ type: "image_url", image_url: { url } })), { type: "text", text }] : text;
    const question = { role: "user", content }, answer = answers?.[side] ?? answers?.[0];
    return i === turns.length - 1 ? [question] : answer.failed || Object.hasOwn(HINTS, answer.task) ? [] : [question, { role: "assistant", content: answer.content }];
  });
  const given = Object.entries(numbers).filter(([, value]) => value !== "").map(([name, value]) => [name, +value]);
  return ["v1/chat/completions", { model, messages: system ? [{ role: "system", content: system }, ...messages] : messages, ...Object.fromEntries(given) }];
}

const sampleCall = (name, task, settings) => callOf({ name, task }, [{ text: task === "rerank" ? "Which is a fish?\nA cod\nA cow" : "Hello" }], settings);

// One field a line, without the bytes of images.
function bodyText(body) {
  const value = (one) => JSON.stringify(one, (name, text) => (name === "url" ? text.replace(/,.*/, ",…") : text));
  return `{\n${Object.entries(body).map(([name, one]) => `    "${name}": ${value(one)}`).join(",\n")}\n}`;
}

const asCurl = ([path, body]) => `curl ${word(new URL(path, location).href)} \\\n  -H "Authorization: Bearer $OPENAI_API_KEY" \\\n  -H "Content-Type: application/json" -d ${word(bodyText(body))}`;
const asPython = ([path, body]) => `from openai import OpenAI\n\nclient = OpenAI(base_url="${new URL("v1", location)}")\nrequest = ${bodyText(body)}\n`
  + `print(client.${path === "v1/rerank" ? 'post("/rerank", body=request, cast_to=object)' : `${path.slice(3).replace("/", ".")}.create(**request)`})`;

function turnOf({ text, images, answers }) {
  const answer = (one) => h(".turn.assistant", answers.length > 1 && h("small.name", one.name), h("small", one.thoughts),
    h("", prose(one.content || (one.note ? "" : "…"))), h(one.failed ? "small.toned.bad" : "small", one.note, one.note && one.id && [" · ", more("Details", link("requests", { id: one.id }))]));
  return [h(".turn.user", h(".images", images.map((src) => h("img", { src, alt: "Attached image" }))), prose(text)), h(".answers", answers.map(answer))];
}

function playgroundPage() {
  const source = use("ui/models"), tasks = source.data, all = Object.keys(tasks ?? {}), { turns, abort, settings } = chat;
  if (!all.length) return tasks ? h(".card", empty("This key has no model to talk to.")) : waiting(source);
  const offers = use("v1/models", {}, { every: Infinity, version: tasks }).data?.data;
  const model = [route().model, turns.at(-1)?.answers[0].name, all.find((name) => tasks[name] === "chat"), all[0]].find((name) => all.includes(name)), task = tasks[model];
  const alike = all.filter((name) => tasks[name] === task), other = alike.find((name) => name === route().other);
  chat.models = [model, other].filter(Boolean).map((name) => ({ name, task }));
  chat.takesImages = chat.models.every(({ name }) => offers?.find((offer) => offer.id === name)?.input_modalities?.includes("image"));
  const number = (label, id, range) => h("label", label, h("input", { id, type: "number", form: "compose", placeholder: "default", value: settings[id], ...range }));
  const call = turns.length ? callOf(chat.models[0], turns, settings) : sampleCall(model, task, settings), isPython = route().code === "python";
  return [banner(source.error), h(".playground",
    card(joined(model, other), h("button.button", { "data-click": "clear", disabled: !turns.length }, "New chat"),
      h(".chat", { role: "log", "aria-label": "Conversation", "aria-busy": Boolean(abort), tabindex: 0 },
        h("", turns.length ? turns.map(turnOf) : empty(`Requests are real, and are charged to the tenant ${state.me.tenant}.`))),
      h(".images", chat.images.map((src, i) => h("button", { "data-click": "detach", "data-at": i, title: "Remove" }, h("img", { src, alt: "Remove this image" })))),
      h("form.compose", { id: "compose", "data-submit": "send" },
        h("", h("input", { id: "images", type: "file", accept: IMAGE_TYPES.join(), multiple: true, hidden: true }), chat.takesImages && tool("attach", "Attach images")),
        h("textarea", { id: "prompt", rows: 2, "aria-label": "Message", placeholder: HINTS[task] ?? "Write a message. Enter sends it." }),
        h("button.button.primary", abort ? "Stop" : "Send"))),
    card("Settings", null, h(".body.fields", h("label", "Model", select("model", model, all)), h("label", "Compare with", select("other", other, alike, "None")),
      !HINTS[task] && [h("label", "System prompt", h("textarea", { id: "system", rows: 4 }, settings.system)),
        number("Temperature", "temperature", { min: 0, max: 2, step: "any" }), number("Top p", "top_p", { min: 0, max: 1, step: "any" }), number("Maximum tokens", "max_tokens", { min: 1 })]))),
  card("This request as code", choice("code", ["", "curl"], ["python", "Python"]), h(".body", isPython ? codeBlock(asPython(call), "python") : codeBlock(asCurl(call), "sh")))];
}

function attach(files) {
  for (const file of files) {
    if (!chat.takesImages) return toast("This model takes no images.");
    if (!IMAGE_TYPES.includes(file.type) || file.size > IMAGE_BYTES_MAX) return toast(`${file.name} is not a PNG, JPEG, WebP or GIF of at most ${size(IMAGE_BYTES_MAX)}.`);
    const reader = new FileReader();
    reader.onload = () => {
      chat.images.push(reader.result);
      render();
    };
    reader.readAsDataURL(file);
  }
}

async function* events(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ;) {
    const { value, done } = await reader.read();
    if (done) throw new Error("The connection ended before the answer did.");
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines.filter((one) => one.startsWith("data: "))) {
      if (line === "data: [DONE]") return;
      yield JSON.parse(line.slice("data: ".length));
    }
  }
}

async function readStream(response, answer, began) {
  let first, finish, drawing;
  for await (const event of events(response)) {
    if (event.error) throw new Error(event.error.message);
    const { delta = {}, finish_reason } = event.choices[0] ?? {};
    answer.content += delta.content ?? "";
    answer.thoughts += delta.reasoning_content ?? "";
    finish = finish_reason ?? finish;
    if (answer.content || answer.thoughts || finish) first ??= performance.now();
    if (event.usage) {
      answer.note = [plural(event.usage.completion_tokens, "token"), `first after ${millis(first - began)}`,
        `${short((1000 * event.usage.completion_tokens) / (performance.now() - began))} tokens/s`, ...(finish === "length" ? ["cut off at its limit"] : [])].join(" · ");
    }
    cancelAnimationFrame(drawing); // tokens may come faster than frames
    drawing = requestAnimationFrame(render);
  }
}

// Documents by their relevance, or texts by their cosine similarity to the first.
function readScores({ results, data }, body, answer, began) {
  const dot = (a, b) => a.reduce((all, value, i) => all + value * b[i], 0), first = data?.[0].embedding;
  const scores = results?.map((one) => [one.relevance_score, body.documents[one.index]])
    ?? data.map(({ embedding, index }) => [dot(first, embedding) / Math.sqrt(dot(first, first) * dot(embedding, embedding)), body.input[index]]);
  answer.content = ["```" + (results ? "relevance" : "similarity to the first"), ...scores.map(([score, text]) => `${score.toFixed(3).padStart(6)}  ${text}`)].join("\n");
  answer.note = joined(first && plural(first.length, "dimension"), millis(performance.now() - began));
}

async function answerWith([path, body], answer, signal) {
  const began = performance.now(), streaming = body.messages && { stream: true, stream_options: { include_usage: true } };
  try {
    const response = await request(path, { method: "POST", body: JSON.stringify({ ...body, ...streaming }), signal });
    answer.id = response.headers.get("x-request-id");
    if (streaming) await readStream(response, answer, began);
    else readScores(await response.json(), body, answer, began);
  } catch (error) {
    answer.failed = error.name !== "AbortError";
    answer.note = answer.failed ? error.message : "Stopped";
  }
  render();
}

async function send(text) {
  const mine = chat, answers = chat.models.map((model) => ({ ...model, content: "", thoughts: "" }));
  chat.turns.push({ text, images: chat.images.splice(0), answers });
  chat.abort = new AbortController();
  render();
  await Promise.all(answers.map((answer, side) => answerWith(callOf(answer, chat.turns, chat.settings, side), answer, chat.abort.signal)));
  mine.abort = null;
  render();
}
