// A k6 load test of an OpenAI-compatible server, for teams whose dashboards and thresholds are in k6:
//
//     eval "$(shoal env)"
//     k6 run --no-usage-report -e RATE=5 -e DURATION=1m examples/load/k6.js
//
// Requests start at RATE a second whatever the server does (an open loop), and each prompt is new, so the prefix cache
// does not flatter the result. k6 reads a stream only as a whole: the time to the first token is the time to the first
// byte. That is right for shoal, which sends its headers with the first token, and too low for servers that send them earlier.
import { check } from "k6";
import http from "k6/http";
import { Counter, Trend } from "k6/metrics";

const URL = __ENV.OPENAI_BASE_URL;
const HEADERS = { Authorization: `Bearer ${__ENV.OPENAI_API_KEY}`, "Content-Type": "application/json" };
const RATE = Number(__ENV.RATE || 1);
const PROMPT_WORDS = Number(__ENV.PROMPT_WORDS || 200);
const ANSWER_TOKENS = Number(__ENV.ANSWER_TOKENS || 50);
const WORDS = "time year work life part hand week fact home room book word side city name team".split(" ");

const ttft = new Trend("ttft", true);
const tpot = new Trend("tpot", true);
const answerTokens = new Counter("answer_tokens");

export const options = {
  scenarios: {
    chat: {
      executor: "constant-arrival-rate",
      rate: Math.round(RATE * 60),
      timeUnit: "1m",
      duration: __ENV.DURATION || "1m",
      preAllocatedVUs: Math.ceil(RATE * 10), // enough for answers that take ten seconds
    },
  },
  thresholds: {
    ttft: [`p(99)<${__ENV.TTFT_MS || 2000}`],
    checks: ["rate>=0.99"],
    dropped_iterations: ["count==0"], // otherwise the load was lower than RATE
  },
  summaryTrendStats: ["med", "p(90)", "p(99)", "max"],
};

export function setup() {
  if (!URL) throw new Error('set OPENAI_BASE_URL and OPENAI_API_KEY, for example with eval "$(shoal env)"');
  if (__ENV.MODEL) return { model: __ENV.MODEL };
  const response = http.get(`${URL}/models`, { headers: HEADERS });
  if (response.status !== 200) throw new Error(`${URL}/models: ${response.error || response.body}`);
  return { model: response.json("data.0.id") };
}

export default function ({ model }) {
  const prompt = Array.from({ length: PROMPT_WORDS }, () => WORDS[Math.floor(Math.random() * WORDS.length)]).join(" ");
  const body = {
    model,
    messages: [{ role: "user", content: prompt }],
    max_tokens: ANSWER_TOKENS,
    ignore_eos: true,
    stream: true,
    stream_options: { include_usage: true },
  };
  const response = http.post(`${URL}/chat/completions`, JSON.stringify(body), { headers: HEADERS, timeout: "5m" });
  const events = (response.body || "").split("\n").filter((line) => line.startsWith("data: {"));
  const last = events.length > 0 ? JSON.parse(events[events.length - 1].slice("data: ".length)) : {};
  if (!check(response, { "the stream is complete": () => response.status === 200 && Boolean(last.usage) })) return;

  const tokens = last.usage.completion_tokens; // not the number of events: one may carry several
  answerTokens.add(tokens);
  ttft.add(response.timings.waiting);
  if (tokens > 1) tpot.add(response.timings.receiving / (tokens - 1));
}
