"""A folder that stands for / on a host with AMD's GPUs: the files of the kernel's driver that shoal reads."""
import shutil
from pathlib import Path

GIB = 1 << 30
FIRST_NODE = 8  # CPUs come before the GPUs; and 10 sorts before 8 as a text


def uuid(gpu: int) -> str:
    return f"GPU-{0xa0d0000000000000 + gpu:016x}"


class FakeAmd:
    def __init__(self, root: Path, hives: list[int]) -> None:
        """Has a GPU of 192 GiB for each item of `hives`."""
        self.root, self.nodes = root, root / "sys/class/kfd/kfd/topology/nodes"
        self.environment = {"SHOAL_TEST_AMD_ROOT": str(root)}
        self.write(root / "dev/kfd", "")
        for node in range(FIRST_NODE):
            self.write(self.nodes / f"{node}/properties", "cpu_cores_count 24\nsimd_count 0\n")
        for gpu, hive in enumerate(hives):
            self.add(gpu, hive)

    @staticmethod
    def write(path: Path, text: str) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.with_name("new").write_text(text)
        path.with_name("new").rename(path)

    def add(self, gpu: int, hive: int, identity: int | None = None) -> None:
        """With the `identity` of another, it is a partition of that one."""
        facts = {"cpu_cores_count": 0, "simd_count": 1216, "gfx_target_version": 90402, "location_id": 256 * (gpu + 1), "domain": 0,
                 "drm_render_minor": 128 + gpu, "hive_id": hive, "unique_id": int(uuid(gpu if identity is None else identity)[4:], 16)}
        self.write(self.nodes / f"{FIRST_NODE + gpu}/mem_banks/0/properties", f"heap_type 1\nsize_in_bytes {192 * GIB}\n")
        self.write(self.nodes / f"{FIRST_NODE + gpu}/properties", "".join(f"{name} {value}\n" for name, value in facts.items()))
        for name, text in {"mem_info_vram_used": f"{GIB // 4}", "gpu_busy_percent": "7", "hwmon/hwmon3/temp2_input": "41000",
                           "hwmon/hwmon3/power1_input": "130000000", "ras/umc_err_count": "ue: 2\nce: 9",
                           "ras/gpu_vram_bad_pages": "0x00000001 : 0x00001000 : R"}.items():
            self.set(gpu, name, text)

    def set(self, gpu: int, name: str, text: str) -> None:
        self.write(self.root / f"sys/class/drm/renderD{128 + gpu}/device" / name, text + "\n")

    def lose(self, gpu: int) -> None:
        shutil.rmtree(self.nodes / str(FIRST_NODE + gpu))
