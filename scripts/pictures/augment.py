"""Pictures for training, made of the planes of the corpus: other places, sizes, colours and grounds each time."""

import torch
import torch.nn.functional as F

from quorate.models.tiny import MEAN, STD

SIZE = 32


def normal(images: torch.Tensor) -> torch.Tensor:
    """From 0..1 to CLIP's mean and deviation."""
    return (images - torch.tensor(MEAN).view(3, 1, 1)) / torch.tensor(STD).view(3, 1, 1)


def moved(planes: torch.Tensor) -> torch.Tensor:
    """Mirrored, zoomed, turned, shifted, at 32 pixels: uint8 (N, C, H, W) -> float32 0..1 (N, C, 32, 32)."""
    n = len(planes)
    zoom = torch.empty(n).uniform_(0.85, 1.3)  # 1.3 shows the whole picture small
    stretch = torch.empty(n).uniform_(0.88, 1.14)
    mirror = 1 - 2 * (torch.rand(n) < 0.5).float()
    angle = torch.randn(n) * 0.1
    theta = torch.zeros(n, 2, 3)
    theta[:, 0, 0], theta[:, 0, 1] = zoom * mirror * angle.cos() * stretch, -zoom * angle.sin()
    theta[:, 1, 0], theta[:, 1, 1] = zoom * mirror * angle.sin() * stretch, zoom * angle.cos()
    theta[:, :, 2] = 0.12 * (2 * torch.rand(n, 2) - 1)
    grid = F.affine_grid(theta, [n, 1, SIZE, SIZE], align_corners=False)
    return F.grid_sample(planes.float() / 255, grid, align_corners=False)


def grounds(n: int) -> torch.Tensor:
    """White for most of them; else a colour, a gradient or soft patches: (n, 3, 32, 32)."""
    colour = torch.rand(n, 3, 1, 1)
    patches = F.interpolate(torch.rand(n, 3, 4, 4) - 0.5, SIZE, mode="bilinear", align_corners=False)
    strength = torch.rand(n, 1, 1, 1) * (torch.rand(n, 1, 1, 1) < 0.6)
    ground = (colour + strength * patches).clamp(0, 1)
    white = torch.rand(n, 1, 1, 1) < 0.6
    return torch.where(white, torch.ones(()), ground)


def inked(planes: torch.Tensor) -> torch.Tensor:
    """Icons without colours: black on white for some; others with a coloured ink, and half of these filled in."""
    n = len(planes)
    ink, filled = planes[:, :1], planes[:, 1:]
    ground = grounds(n)
    light = ground.mean(dim=(1, 2, 3), keepdim=True)
    colour = torch.rand(n, 3, 1, 1)
    colour = torch.where(light > 0.5, colour * 0.55, 1 - colour * 0.55)
    colour = torch.where((torch.rand(n, 1, 1, 1) < 0.5) & (light > 0.5), torch.zeros(()), colour)
    paint = torch.where(light > 0.5, 0.45 + 0.55 * torch.rand(n, 3, 1, 1), 0.6 * torch.rand(n, 3, 1, 1))
    cover = filled * (torch.rand(n, 1, 1, 1) < 0.35)
    picture = ground * (1 - cover) + paint * cover
    return picture * (1 - ink) + colour * ink


def coloured(planes: torch.Tensor) -> torch.Tensor:
    """Pictures with colours on a ground; a few with their colours exchanged."""
    colours, opacity = planes[:, :3], planes[:, 3:]
    exchanged = torch.rand(len(planes), 1, 1, 1) < 0.15
    return torch.where(exchanged, colours[:, torch.randperm(3)], colours) + grounds(len(planes)) * (1 - opacity)


def developed(images: torch.Tensor) -> torch.Tensor:
    """Light, contrast and colour as photographs vary in them; noise and grey for some."""
    n = len(images)
    some = (torch.rand(n, 1, 1, 1) < 0.5).float()
    grey = images.mean(dim=1, keepdim=True)
    images = grey + (images - grey) * torch.where(
        torch.rand(n, 1, 1, 1) < 0.12, 0.0, 1 + some * (torch.rand(n, 1, 1, 1) - 0.6)
    )
    shade = F.interpolate(torch.rand(n, 1, 2, 2) - 0.5, SIZE, mode="bilinear", align_corners=False)
    images = images * (1 + some * (0.5 * shade + 0.4 * torch.rand(n, 1, 1, 1) - 0.3))
    noise = 0.08 * torch.rand(n, 1, 1, 1) * (torch.rand(n, 1, 1, 1) < 0.25)
    return (images + noise * torch.randn_like(images)).clamp(0, 1)


def pictures(colour: torch.Tensor, ink: torch.Tensor) -> torch.Tensor:
    """uint8 (A, 4, 48, 48) and (B, 2, 48, 48), as corpus.py draws them -> normalised float32 (A + B, 3, 32, 32)."""
    return normal(developed(torch.cat([coloured(moved(colour)), inked(moved(ink))])))
