"""A snapshot stores the memory of arrays and tensors once, and gives back the same values, views and layouts."""

import io
import mmap

import numpy as np
import torch

from test_processes import needs_cloudpickle
from test_simulate import InFolder


def copied(value):
    """Returns the value as another process gets it, and the size of the snapshot."""
    from tributary._federated.parallel import snapshot

    file = io.BytesIO()
    snapshot.Snapshot(value, "processes").write(file)
    memory = mmap.mmap(-1, file.tell())
    memory.write(file.getvalue())
    return snapshot.load(memoryview(memory))[0], file.tell()


@needs_cloudpickle
class Buffers(InFolder):
    def test_slices_of_a_tensor(self):
        data = torch.randn(1000, 1000)
        parts = [data, *data.split(10), data[:, 3], data.T[::7], torch.nn.Parameter(data[5]), data.view(torch.int32)]
        got, size = copied([parts, data.numpy()])
        self.assertLess(size, 4.1e6)
        for copy, part in zip(got[0], parts):
            self.assertEqual((type(copy), copy.stride(), copy.dtype, torch.equal(copy, part)), (type(part), part.stride(), part.dtype, True))
        got[1][0, 3] = 7
        self.assertEqual((got[0][1][0, 3], got[0][101][0]), (7, 7))
        self.assertNotEqual(data[0, 3], 7)

    def test_a_module_of_torch_with_a_class_of_its_own(self):
        self.assertIs(copied([torch.backends.cudnn])[0][0], torch.backends.cudnn)

    def test_small_and_unusual_tensors(self):
        small = torch.arange(6.0)
        parts = [small, small[2:], torch.empty(0), torch.ones(9000, dtype=torch.bfloat16), torch.ones(3, dtype=torch.bool), torch.eye(3).to_sparse()]
        got, _ = copied(parts)
        for copy, part in zip(got, parts):
            torch.testing.assert_close(copy, part, rtol=0, atol=0)
        got[0][2] = -1
        self.assertEqual(got[1][0], -1)
        got[0].resize_(100)

    def test_random_views_of_arrays(self):
        rng = np.random.default_rng(0)
        bases = [rng.normal(size=(300, 200)), np.asfortranarray(rng.integers(99, size=(50, 70), dtype=np.int16)), rng.integers(9, size=(3, 5), dtype=np.uint8)]

        def cut(n):
            return slice(*sorted(rng.integers(n + 1, size=2)))

        views = [base[cut(len(base)), cut(base.shape[1])][::rng.choice([1, 2, -1]), ::rng.choice([1, -3])] for base in bases * 100]
        views += [np.broadcast_to(bases[2][0], (4, 5)), np.array(7), np.array(["a", "bc"]), np.array([None, 1]), np.arange(3).astype("M8[s]")]
        got, size = copied(views)
        self.assertLess(size, sum(base.nbytes for base in bases) + 40_000)
        for copy, view in zip(got, views):
            np.testing.assert_array_equal(copy, view, strict=True)
            if view.size and not view.dtype.hasobject:
                self.assertEqual(*[(x.strides, x.ctypes.data % 64, x.flags.writeable) for x in (copy, view)])

    def test_a_mapped_file_is_opened_and_not_copied(self):
        np.save("data.npy", np.asfortranarray(np.arange(1e5).reshape(100, -1)))
        data = np.load("data.npy", mmap_mode="r")
        views = [data, data[10:20, ::-3], np.asarray(data)[7]]
        got, size = copied(views)
        self.assertLess(size, 10_000)
        for copy, view in zip(got, views):
            np.testing.assert_array_equal(copy, view)
