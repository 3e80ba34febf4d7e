"""For tests only: lets the CUDA wheel of vLLM serve a small model on a CPU.

Server, scheduler, prefix cache, events, grammars and processes stay vLLM's own. What its compiled
CPU library would do (attention, a batch's bookkeeping, the draw) is done here with plain torch.
"""


def platform():
    return "plain_cpu_platform.PlainCpu"


def rows(slots, starts):
    """Each stream of the batch: its row, its slot, and where its tokens begin and end."""
    edges = starts.tolist()
    return [(row, slot, edges[row], edges[row + 1]) for row, slot in enumerate(slots.tolist())]


def gather_block_table_cpu(table, out, slots, counts, padded):
    out[:padded] = 0
    for row, slot in enumerate(slots.tolist()):
        out[row, :counts[slot]] = table[slot, :counts[slot]]


def compute_slot_mapping_cpu(table, out, slots, starts, positions, size, enabled, nowhere):
    out.fill_(nowhere)
    for _, slot, begin, end in rows(slots, starts):
        if enabled and slot >= 0:
            at = positions[begin:end]
            out[begin:end] = table[slot, at // size] * size + at % size


def map_slots(starts, positions, table, out, size):
    """For models with an encoder, such as Whisper."""
    for row in range(len(starts) - 1):
        at = positions[starts[row]:starts[row + 1]].long()
        out[starts[row]:starts[row + 1]] = table[row, at // size] * size + at % size


def prepare_prefill_inputs_cpu(ids, _ahead, slots, starts, known, prompt_ends, done):
    for _, slot, begin, end in rows(slots, starts):
        if done[slot] < prompt_ends[slot]:
            ids[begin:end] = known[slot, done[slot]:done[slot] + end - begin]


def prepare_pos_seq_lens_cpu(slots, starts, done, positions, lengths):
    import torch
    lengths.zero_()
    for row, slot, begin, end in rows(slots, starts):
        lengths[row] = done[slot] + end - begin
        positions[begin:end] = torch.arange(end - begin) + done[slot]


def combine_sampled_and_draft_tokens_cpu(ids, slots, last, starts, lengths, prompt_ends, *_no_drafts):
    for row, slot, _, end in rows(slots, starts):
        if lengths[row] > prompt_ends[slot]:
            ids[end - 1] = last[slot].item()
    return starts[1:len(slots) + 1].long() - 1


def post_update_cpu(slots, done, last, counts, drawn, drawn_counts, _rejected, starts, known, totals):
    for row, slot in enumerate(slots.tolist()):
        if slot < 0:
            continue
        for token in drawn[row, :drawn_counts[row]].tolist():
            last[slot] = known[slot, totals[slot]] = token
            totals[slot] += 1
            if counts is not None:
                counts[slot, token] += 1
        if starts is not None:
            done[slot] += starts[row + 1] - starts[row]


def get_prompt_logprobs_token_ids_cpu(_count, starts, slots, done, known):
    import torch
    return torch.cat([known[slot, done[slot] + 1:done[slot] + 1 + end - begin]
                      for _, slot, begin, end in rows(slots, starts)]).long()


def apply_logit_bias_cpu(logits, slots, positions, allowed_counts, allowed, bias_counts, bias_ids, biases,
                         least, stop_counts, _restore, stops, _check):
    for row, slot in enumerate(slots.tolist()):
        line = logits[row]
        if allowed_counts[slot]:
            keep = allowed[slot, :allowed_counts[slot]].long()
            kept = line[keep]
            line.fill_(-float("inf"))[keep] = kept
        line[bias_ids[slot, :bias_counts[slot]].long()] += biases[slot, :bias_counts[slot]]
        if positions[row] + 1 < least[slot]:
            line[stops[slot, :stop_counts[slot]].long()] = -float("inf")


def gumbel_sample_cpu(logits, slots, temperatures, seeds, positions, scale, *_):
    """Noise is a function of seed and position, as in vLLM's kernels; the numbers are others."""
    import numpy
    import torch
    drawn = []
    for row, slot in enumerate(slots.tolist()):
        line, heat = logits[row].double(), temperatures[slot].item()
        if heat:
            dice = numpy.random.default_rng([seeds[slot].item() % 2**64, positions[row].item()])
            line = (line / heat if scale else line) + torch.from_numpy(dice.gumbel(size=len(line)))
        drawn.append(line.argmax())
    return torch.stack(drawn)


def cpu_attn_get_scheduler_metadata(**_):
    return None


def cpu_attn_reshape_and_cache(key, value, keys, values, places, *_, **__):
    count, size = min(len(key), len(places)), keys.shape[2]
    real = places[:count] >= 0
    at = places[:count][real]
    keys[at // size, :, at % size] = key[:count][real]
    values[at // size, :, at % size] = value[:count][real]


def cpu_attention_with_kv_cache(query, key_cache, value_cache, output, query_start_loc, seq_lens, scale,
                                causal, block_table, **_):
    import torch
    size, edges = key_cache.shape[2], query_start_loc.tolist()
    for row, length in enumerate(seq_lens.tolist()[:len(edges) - 1]):
        begin, end = edges[row], edges[row + 1]
        blocks = block_table[row, :-(-length // size)].long()
        k, v = (cache[blocks].transpose(0, 1).flatten(1, 2)[:, :length] for cache in (key_cache, value_cache))
        seen = torch.ones(end - begin, length, dtype=torch.bool).tril(length - (end - begin)) if causal else None
        mixed = torch.nn.functional.scaled_dot_product_attention(
            query[begin:end].transpose(0, 1)[None], k[None], v[None], seen, scale=scale, enable_gqa=True)
        output[begin:end] = mixed[0].transpose(0, 1)


def install():
    import plain_experts
    import plain_sleep
    import plain_tier
    import torch
    from vllm import _cpu_ops
    from vllm.model_executor.layers.rotary_embedding.base import RotaryEmbedding
    for name, function in globals().items():
        if name.endswith("_cpu") or name.startswith("cpu_"):
            setattr(_cpu_ops, name, function)
    plain_experts.install()
    RotaryEmbedding.forward_cpu = RotaryEmbedding.forward_native
    torch.ops._C.init_cpu_memory_env = lambda nodes: None
    torch.ops._C.compute_slot_mapping_kernel_impl = map_slots
    plain_tier.install()
    plain_sleep.install()
