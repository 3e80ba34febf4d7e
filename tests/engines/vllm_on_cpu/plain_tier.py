"""For tests only: vLLM's host-memory tier without a GPU.

Only the copy between "device" and host is replaced. The tier, its peer protocol, NIXL and UCX are the real ones.
"""
import ctypes
import importlib.util

from vllm.v1.kv_offload.base import TransferResult
from vllm.v1.kv_offload.tiering.spec import TieringOffloadingSpec


class Copier:
    def __init__(self, cpu_rows, blocks_per_chunk, layer_refs_per_group, device_to_cpu, **_):
        assert blocks_per_chunk == 1 and len(layer_refs_per_group) == 1
        self.layers = [cpu_rows[ref.tensor_idx][:2] for ref in layer_refs_per_group[0]]
        self.stores, self.done = device_to_cpu, []

    def transfer_async(self, job, device, host):
        places = [base + stride * int(block) for base, stride in self.layers for block in host.block_ids]
        for here, there, size in zip(places, device.ptrs.tolist(), device.sizes.tolist(), strict=True):
            ctypes.memmove(*((here, there) if self.stores else (there, here)), size)
        self.done.append(TransferResult(job, True, int(device.sizes.sum()), 1e-3))
        return True

    def get_finished(self):
        done, self.done = self.done, []
        return done

    def wait(self, _jobs):
        pass

    make_compute_wait = wait

    def shutdown(self):
        pass


def copier_before_0_36(cpu_tensors, gpu_to_cpu, **others):
    return Copier([(tensor.data_ptr(), tensor.stride(0)) for tensor in cpu_tensors], device_to_cpu=gpu_to_cpu, **others)


def get_worker(spec, kv_caches):
    spec._worker = spec._worker or spec.create_worker(kv_caches)
    return spec._worker


def install():
    TieringOffloadingSpec.get_worker = get_worker
    if importlib.util.find_spec("vllm.v1.kv_offload.cpu.gpu_worker"):
        importlib.import_module("vllm.v1.kv_offload.cpu.gpu_worker").SingleDirectionOffloadingHandler = copier_before_0_36
        return
    from vllm.v1.kv_offload.cpu import worker
    from vllm.v1.kv_offload.cpu.platforms.factory import UnsupportedRuntime
    worker.SingleDirectionOffloadingHandler = Copier
    UnsupportedRuntime.create_copy_engine = lambda *_, **__: None
