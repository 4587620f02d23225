"""Near copies among drawn features and pictures, and when they are too many."""

import pytest
import torch

from quorate.data._near_copies import Labelled, evenly, feature_points, near_copies, pixel_points
from quorate.schemas.scores._trust import FOUND, SEARCHED, CopyCounts, NearCopies
from quorate.workers.governance.withheld_scores import allowed_part
from tests.support.product import ClientResult, Policy


def noise(*shape, seed=0):
    return torch.randn(*shape, generator=torch.Generator().manual_seed(seed))


def found_share(features, labels, is_test=None, most=200):
    """The share of test images with a near copy. By default every fifth image is a test image."""
    is_test = torch.arange(len(labels)) % 5 == 0 if is_test is None else is_test
    tested = is_test.nonzero()[:, 0]
    queries = tested[evenly(len(tested), most)]
    found = near_copies(feature_points(features), Labelled(labels, labels, ~is_test), queries)
    assert not is_test[found[found >= 0]].any() and (labels[found] == labels[queries])[found >= 0].all()
    return float((found >= 0).float().mean())


def videos(count, frames):
    """Features of frames, the video of each, and two classes."""
    video = torch.arange(count * frames) // frames
    return noise(count, 32)[video] + 0.25 * noise(len(video), 32, seed=1), video, video % 2


@pytest.mark.parametrize("dimension", [2, 5, 32])
def test_independent_images_have_hardly_any_near_copy_however_few_their_dimensions(dimension):
    labels = torch.arange(600) % 3
    features = 10 + (noise(600, dimension) + 6 * noise(3, dimension, seed=1)[labels]) @ noise(dimension, 32, seed=2)
    assert found_share(features, labels) < 0.12


@pytest.mark.parametrize(("count", "frames", "least"), [(200, 2, 0.9), (40, 8, 0.95), (20, 20, 0.9), (12, 100, 0.9)])
def test_pairs_and_short_and_long_videos_are_found_unless_the_split_keeps_them_together(count, frames, least):
    features, video, labels = videos(count, frames)
    assert found_share(features, labels) > least
    assert found_share(features, labels, is_test=video % 5 == 0) < 0.05


def test_a_small_class_is_no_leak_and_neither_are_copies_with_another_label():
    features, video, _ = videos(40, 8)
    assert found_share(features, labels=video) < 0.05
    assert found_share(features, labels=torch.arange(len(video)) % 8) == 0


def test_a_video_is_found_if_its_frames_lie_in_several_domains():
    features, _, labels = videos(8, 8)
    frame = torch.arange(len(labels))
    images = Labelled(labels, kinds=4 * labels + frame % 4, is_learned=frame % 5 > 0)
    assert (near_copies(feature_points(features), images, frame[::5]) >= 0).all()


def test_the_search_finds_the_same_in_blocks_of_points(monkeypatch):
    features, _, labels = videos(8, 8)
    frame = torch.arange(len(labels))
    search = (feature_points(features), Labelled(labels, labels, is_learned=frame % 5 > 0), frame[::5])
    at_once = near_copies(*search)
    monkeypatch.setattr("quorate.data._near_copies.POINTS_AT_ONCE", 50)
    assert len(labels) > 50 and (at_once >= 0).any() and torch.equal(near_copies(*search), at_once)


@pytest.mark.parametrize("images", [3, 30])
def test_the_distances_of_few_images_do_not_depend_on_unused_dimensions(images):
    narrow = 1 + noise(images, 2 * images)
    points = feature_points(narrow), feature_points(torch.nn.functional.pad(narrow, (0, 100)))
    torch.testing.assert_close(points[0] @ points[0].T, points[1] @ points[1].T, atol=1e-3, rtol=0)


def test_too_few_or_equal_images_have_no_near_copies():
    features, _, labels = videos(6, 4)
    assert found_share(features, labels) == 0
    assert found_share(torch.ones(100, 8), torch.arange(100) % 2) == 0


def test_pixels_give_the_same_point_for_a_mirrored_turned_or_brighter_picture():
    picture = 100 + 30 * noise(16, 16)
    variants = [picture, picture.flip(0), picture.flip(1), picture.T, picture.rot90(), 1.2 * picture + 9]
    points = pixel_points(torch.stack([*variants, 100 + 30 * noise(16, 16, seed=1)]))
    distances = (points - points[0]).norm(dim=1)
    assert distances[:-1].max() < 1e-3 and distances[-1] > 0.3


def test_the_compared_pairs_grow_linearly(monkeypatch):
    cdist, pairs = torch.cdist, []
    monkeypatch.setattr(torch, "cdist", lambda a, b: pairs.append((d := cdist(a, b)).numel()) or d)
    for images in (2_000, 20_000):
        pairs.clear()
        found_share(noise(images, 8), torch.arange(images) % 2, most=20)
        assert 20 * images < sum(pairs) < 20 * (1.2 * images + 4 * 32**2)


def test_an_alarm_needs_clearly_more_than_look_alikes_explain_in_all_or_at_one_owner():
    def verdict(**owners):
        return NearCopies.of({name: CopyCounts(found=f, searched=n) for name, (f, n) in owners.items()})

    assert not verdict(a=(21, 100)).is_inflated and verdict(a=(23, 100)).is_inflated  # 15 + 1.96 * 3.57
    assert not verdict(icons=(74, 479)).is_inflated and verdict(brain_mri=(35, 162)).is_inflated
    assert not verdict(a=(2, 2)).is_inflated
    one = verdict(large=(20, 900), small=(18, 20))
    assert one.is_inflated and list(one.owners) == ["small"]


@pytest.mark.parametrize(("found", "may_leave"), [(0, True), (4, False), (5, True), (17, False), (20, True)])
def test_no_count_below_min_count_leaves_a_site(found, may_leave):
    metrics = {SEARCHED: 20.0, FOUND: found}
    sent = allowed_part(ClientResult(client="a", metrics=metrics), Policy(protection="none", min_count=5))
    assert sent.metrics == (metrics if may_leave else {})
