"""relay: a long link between two bridges of a lab. It passes Ethernet frames between two TAP devices, each after a delay.

  relay.py TAP TAP MILLISECONDS

It stands in for netem, which not every kernel has. The devices must exist. Frames keep their order, and none is lost.
"""
import collections
import contextlib
import fcntl
import os
import select
import struct
import sys
import time

TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
FRAME_BYTES_MAX = 65536


def attach(name: str) -> int:
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return descriptor


def relay(one: int, other: int, delay_s: float) -> None:
    opposite = {one: other, other: one}
    travelling: collections.deque[tuple[float, int, bytes]] = collections.deque()
    while True:
        wait_s = max(travelling[0][0] - time.monotonic(), 0) if travelling else None
        for ready in select.select(list(opposite), [], [], wait_s)[0]:
            travelling.append((time.monotonic() + delay_s, opposite[ready], os.read(ready, FRAME_BYTES_MAX)))
        while travelling and travelling[0][0] <= time.monotonic():
            _, to, frame = travelling.popleft()
            with contextlib.suppress(OSError):  # the device is down
                os.write(to, frame)


if __name__ == "__main__":
    taps = attach(sys.argv[1]), attach(sys.argv[2])
    if os.fork() == 0:  # the caller goes on once both are attached
        os.setsid()
        for standard in range(3):
            os.dup2(os.open(os.devnull, os.O_RDWR), standard)
        relay(*taps, float(sys.argv[3]) / 1000)
