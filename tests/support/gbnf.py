"""Follows a grammar in the GBNF that shoal writes, character by character, as a server's sampler does.

A state is a set of stacks. Each stack is a tuple of what is still to match, with a class of characters first; the empty
stack means that the text may end. Independent of grammar/ on purpose.
"""

import re

WORD = re.compile(r'"[^"]*"|\[[^]]*]|[a-z0-9-]+|[()|*]')
CHARACTER = re.compile(r"\\u....|\\U........|.")


def codes(text):
    return [int(word[2:], 16) if len(word) > 1 else ord(word) for word in CHARACTER.findall(text)]


def ranges(text):
    found = re.findall(rf"({CHARACTER.pattern})(?:-({CHARACTER.pattern}))?", text)
    return tuple((codes(first)[0], codes(last or first)[0]) for first, last in found)


def alternatives(words):
    """Takes words from the front of the list, up to a closing parenthesis."""
    options = [[]]
    while words and (word := words.pop(0)) != ")":
        if word == "|":
            options.append([])
        elif word == "(":
            options[-1].append(alternatives(words))
        elif word[0] == '"':
            options[-1] += [("class", ((code, code),)) for code in codes(word[1:-1])]
        elif word[0] == "[":
            options[-1].append(("class", ranges(word[1:-1])))
        elif word == "*":
            options[-1].append(("star", options[-1].pop()))
        else:
            options[-1].append(("rule", word))
    return ("choice", tuple(map(tuple, options)))


class Follower:
    def __init__(self, grammar):
        self.rules = {name: alternatives(WORD.findall(body))
                      for name, body in (line.split(" ::=") for line in grammar.splitlines())}
        self.stacks = self.close([(("rule", "root"),)])

    def close(self, stacks):
        closed = set()
        while stacks:
            stack = stacks.pop()
            match stack[0] if stack else None:
                case ("rule", name):
                    stacks.append((self.rules[name], *stack[1:]))
                case ("choice", options):
                    stacks += [(*option, *stack[1:]) for option in options]
                case ("star", body):
                    stacks += [stack[1:], (body, *stack)]
                case _:
                    closed.add(stack)
        return closed

    def draw(self, rng):
        """The next character, printable ASCII where it can be; None: the end."""
        spans = sorted({span for stack in self.stacks if stack for span in stack[0][1]})
        if () in self.stacks and (not spans or rng.random() < 0.5):
            return None
        first, last = rng.choice([span for span in spans if span[0] <= ord("~") and span[1] >= ord(" ")] or spans)
        code = rng.randint(first, max(first, min(last, ord("~"))))
        self.stacks = self.close([stack[1:] for stack in self.stacks
                                  if stack and any(low <= code <= high for low, high in stack[0][1])])
        return chr(code)
