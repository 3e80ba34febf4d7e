from types import SimpleNamespace as N
def excuse_for(d):
    from tests.conformance.compare import aspects_of
    t=d.trial;c=t.case
    if d.aspect in("reasoning tokens","logprobs","model's seed","model's top_k","input tokens") or c.chat.get('tool_choice')=='none' or 'Only the f' in t.ours.error: return N(name='known')
    if d.aspect=="model's prompt" and any(m['role']=='developer' for m in c.chat['messages']): return N(name='dev')
    if t.as_chat and d.aspect.startswith('model') and aspects_of(t.as_chat).get(d.aspect)==d.ours: return N(name='twin')
    if t.passage and not(c.is_streamed and c.dialect=='chat') and t.passage.said.aspects().get(d.aspect,0)==d.ours: return N(name='said')
