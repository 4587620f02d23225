"""An exported program moves to another device, however its module has named the CPU."""

import io

import torch

from quorate.learning.inference._any_device import forget_device

TABLE = torch.tensor([1.0, 2.0, 3.0])


class Tied(torch.nn.Module):
    def forward(self, x):
        made = torch.arange(3, device=x.device) + torch.ones(x.shape[0], 1)
        return x.half().float() + made + TABLE.to(x.device) + x.double().to(x)


def test_the_program_computes_the_same_and_follows_its_input():
    x, archive = torch.arange(15.0).reshape(5, 3), io.BytesIO()
    program = torch.export.export(Tied(), (x[:2],), dynamic_shapes=({0: torch.export.Dim("images")},))
    forget_device(program)
    torch.export.save(program, archive)
    loaded = torch.export.load(io.BytesIO(archive.getvalue())).module()
    assert torch.equal(loaded(x), Tied()(x))
    assert loaded.to("meta")(x.to("meta")).is_meta
