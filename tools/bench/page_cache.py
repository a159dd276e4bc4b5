"""Bounds the page cache of one system by evicting its own files, which needs no cgroup and disturbs nobody else.

A hand sweeps each file, so pages leave by age and not by use. A kernel that lacks memory would keep the hot ones
longer. Pages that a process has mapped need process_madvise(), and with it CAP_SYS_NICE.
"""
import contextlib
import ctypes
import mmap
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Iterator

from systems import Failure, System

LIBC = ctypes.CDLL(None, use_errno=True)
LIBC.mmap.restype = ctypes.c_void_p
LIBC.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long]
SYS_PROCESS_MADVISE, MADV_PAGEOUT = 440, 21
PAGE, STEP_PAGES, PERIOD_SECONDS = mmap.PAGESIZE, 512, 0.05


def resident(path: Path) -> bytes:
    """One byte for each page of the file: 1 if the page is in memory."""
    with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
        if size := os.fstat(file.fileno()).st_size:
            address = ctypes.c_void_p(LIBC.mmap(None, size, mmap.PROT_READ, mmap.MAP_SHARED, file.fileno(), 0))
            pages = ctypes.create_string_buffer(-(-size // PAGE))
            LIBC.mincore(address, ctypes.c_size_t(size), pages)
            LIBC.munmap(address, ctypes.c_size_t(size))
            return pages.raw
    return b""


def page_out(pid: int, path: Path, offset: int, size: int) -> None:
    """Unmaps this part of the file from the process."""
    for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
        if not line.endswith(f" {path}"):
            continue
        addresses, _, mapped_offset = line.split()[:3]
        start, end = (int(address, 16) for address in addresses.split("-"))
        first = start + offset - int(mapped_offset, 16)
        low, high = max(first, start), min(first + size, end)
        if low >= high:
            continue
        process = os.pidfd_open(pid)
        result = LIBC.syscall(SYS_PROCESS_MADVISE, process, (ctypes.c_size_t * 2)(low, high - low), 1, MADV_PAGEOUT, 0)
        is_refused = result < 0 and isinstance(OSError(ctypes.get_errno(), ""), PermissionError)
        os.close(process)
        if is_refused:
            raise Failure("evicting mapped pages needs CAP_SYS_NICE; run this row as root")


class PageCache:
    def __init__(self, system: System, bytes_max: int) -> None:
        self.system, self.bytes_max = system, bytes_max
        self.hands: dict[Path, int] = {}
        self.samples: list[int] = []  # bytes in memory before each eviction

    def evict_file(self, path: Path, pages: bytes, count: float) -> None:
        first = end = self.hands.get(path, 0)
        while count > 0 and end < len(pages):
            count -= pages.count(1, end, end + STEP_PAGES)
            end += STEP_PAGES
        self.hands[path] = end if end < len(pages) else 0
        if end == first:
            return
        for pid in self.system.pids:
            page_out(pid, path, first * PAGE, (end - first) * PAGE)
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), first * PAGE, (end - first) * PAGE, os.POSIX_FADV_DONTNEED)

    def evict(self) -> None:
        """Takes the same share from each file that is larger than a step."""
        files = {path: pages for folder, _, names in os.walk(self.system.dir.resolve()) for name in names
                 if (path := Path(folder, name)).is_file() and len(pages := resident(path)) > STEP_PAGES}
        held = PAGE * sum(pages.count(1) for pages in files.values())
        self.samples.append(held)
        for path, pages in files.items() if held > self.bytes_max else ():
            self.evict_file(path, pages, pages.count(1) * (held - self.bytes_max) / held)


@contextlib.contextmanager
def bounded(system: System, bytes_max: int) -> Iterator[PageCache]:
    cache, stop = PageCache(system, bytes_max), threading.Event()

    def work() -> None:
        while not stop.wait(PERIOD_SECONDS):
            cache.evict()
    for _ in range(3):
        cache.evict()
    with ThreadPoolExecutor() as pool:
        evicting = pool.submit(work)
        try:
            yield cache
        finally:
            stop.set()
            evicting.result()
