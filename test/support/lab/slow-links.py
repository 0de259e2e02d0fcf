"""slow-links.py DELAY_MS LOSS PORT=MAC...: carries frames between bridge ports late, and loses some.

Stands in for netem, which not every kernel has. The bridge must drop the originals. Exits when its input closes.
"""
import random
import select
import socket
import sys
import time
from collections import deque

SOL_PACKET, PACKET_VNET_HDR, PACKET_IGNORE_OUTGOING, SO_RCVBUFFORCE = 263, 15, 23, 33
ETH_P_ALL = 3
# The header describes the offloads, without which checksums would be wrong and large frames would not fit.
VNET_HEADER_BYTES = 10
MAX_FRAME_BYTES = 2**17


def open_port(name):
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
    port.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 2**23)
    port.bind((name, ETH_P_ALL))
    return port


delay_seconds, loss = int(sys.argv[1]) / 1000, float(sys.argv[2])
assignments = [argument.split("=") for argument in sys.argv[3:]]
ports = {bytes.fromhex(mac.replace(":", "")): open_port(name) for name, mac in assignments}
in_flight = deque()
print("ready", flush=True)

while True:
    timeout = max(0, in_flight[0][0] - time.monotonic()) if in_flight else None
    readable, _, _ = select.select([sys.stdin, *ports.values()], [], [], timeout)
    if sys.stdin in readable:
        break
    for source in readable:
        frame = source.recv(MAX_FRAME_BYTES)
        destination = ports.get(frame[VNET_HEADER_BYTES : VNET_HEADER_BYTES + 6])
        if destination and random.random() >= loss:
            in_flight.append((time.monotonic() + delay_seconds, destination, frame))
    while in_flight and in_flight[0][0] <= time.monotonic():
        _, destination, frame = in_flight.popleft()
        destination.send(frame)
