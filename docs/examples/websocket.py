#!/usr/bin/python3
# mypy: disable-error-code="attr-defined"
"""Sends one request over kvd's WebSocket and prints the reply. usage: websocket.py URL JSON"""
import asyncio
import sys

import websockets


async def ask(url: str, request: str) -> None:
    async with websockets.connect(url) as socket:
        await socket.send(request)
        print(await socket.recv())


asyncio.run(ask(sys.argv[1], sys.argv[2]))
