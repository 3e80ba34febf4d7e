"""What crosses given TCP ports of the loopback interface. The kernel drops all other packets before we see them."""

import contextlib
import ctypes
import socket
import struct

import pytest

ETH_P_IP, SO_ATTACH_FILTER, SO_RCVBUFFORCE = 0x0800, 26, 33
SOURCE_PORT_AT, TARGET_PORT_AT = 20, 22  # after an IPv4 header without options


def only_ports(first, last):
    """A classic BPF program, as (code, jump if true, jump if false, operand)."""
    load, at_least, above, result = 0x28, 0x35, 0x25, 0x06
    return [(load, 0, 0, SOURCE_PORT_AT), (at_least, 0, 1, first), (above, 0, 3, last),
            (load, 0, 0, TARGET_PORT_AT), (at_least, 0, 2, first), (above, 1, 0, last),
            (result, 0, 0, 1 << 20), (result, 0, 0, 0)]


class Capture:
    def __init__(self, first, last=None):
        try:
            self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, 0)  # takes nothing until it is bound
            self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 128 << 20)
        except PermissionError:
            pytest.skip("capturing packets is not permitted")
        steps = only_ports(first, last or first)
        program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
        self.socket.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", len(steps), ctypes.addressof(program)))
        self.socket.bind(("lo", ETH_P_IP))

    def end(self):
        return b"".join(self.end_in_packets())

    def end_in_packets(self):
        packets = []
        with self.socket, contextlib.suppress(BlockingIOError):
            while True:
                packets.append(self.socket.recv(1 << 17, socket.MSG_DONTWAIT))
        return packets
