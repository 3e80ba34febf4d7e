// The models that a key may use, as /v1/models has them.

function catalogPage() {
  const source = use("ui/catalog", {}, { every: SLOW_POLL_MS });
  const price = (kind) => [`#${capital(kind)}`, (model) => model.price?.[kind], (model) => +(model.price?.[kind] ?? 0)];
  const abilities = (model) => [model.task, model.tools && "tools", model.reasoning && "reasoning", model.input_modalities.includes("image") && "images"].filter(Boolean);
  return !source.data ? waiting(source) : listCard("Models", [
    ["Model", (model) => [h("b", model.id), model.root !== model.id && h("small", `alias of ${model.root}`)], (model) => model.id],
    ["Abilities", (model) => abilities(model).map((one) => h("span.tag", one))],
    ["#Context", (model) => model.max_model_len && count(model.max_model_len), (model) => model.max_model_len],
    price("input"), price("cached"), price("output"),
    ["Retires", (model) => model.retires && toned(model.retires.slice(0, 10), "warn")]],
  { rows: source.data.data, hint: "Filter by name or ability", text: (model) => [model.id, ...abilities(model)], note: "Prices are per million tokens." });
}
