"""The site that a worker serves: its site.yaml, and a claim that keeps out workers with other data.

Several workers may serve one site, on one machine or with copies of the same data. To compare their data they share a
few digests. These are keyed with a secret of the site, so nobody else can test them against a file. Above the
level `none` even that says too much, so the workers compare these digests in the private folder that they share.
"""

import contextlib
import hmac
import os
import secrets
import socket
import time
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from quorate.data.image_copies import with_copies
from quorate.data.label_matrix import recorded_labels
from quorate.data.splitting.owners import Owners, owners_of
from quorate.infra.disk.file_locks import has_owner, wait_for_lock
from quorate.infra.disk.file_status import is_file, matching
from quorate.infra.disk.files import move_once, open_regular, read_whole, store_errors, write_whole
from quorate.infra.formats.yaml_files import Document
from quorate.infra.plugins import absolute_paths, load, names, plugin_class, typed_params
from quorate.infra.state_store.state import StateStore, claim_name
from quorate.schemas.base import Choice, canonical
from quorate.schemas.errors import ConfigError, DataError, StoreError
from quorate.schemas.experiment import Data, SiteData
from quorate.schemas.objective import Objective
from quorate.schemas.policy import Policy
from quorate.schemas.validation_errors import suggestion
from quorate.workers.execution.heartbeat import repeating
from quorate.workers.governance.rare_images import without_rare_images
from quorate.workers.governance.site_file import parse_site
from quorate.workers.privacy.usable_images import site_images

CLAIM_S, RENEW_S = 15.0, 5.0
"""How long a claim lasts after its last renewal, and how often a worker renews it."""

CLAIMS = ".claims"
"""In the private folder."""

LONGEST_CLAIM = 4096

DIGESTS = 16
"""Digests of a site's data. Adding or deleting files changes some of them; other data changes all of them."""


@dataclass(frozen=True)
class Site:
    """A site by name, and the contents of its site.yaml."""

    name: str
    data: SiteData


def read_site(path: Path) -> SiteData:
    """Read a site.yaml and load its plugins once to check them. Relative paths start at the file's folder.

    Raises ConfigError (PluginError) with a message of one line.
    """
    document = Document(path)
    site, folder = parse_site(document, path), path.absolute().parent
    _check_policy(site.policy, document)
    if site.data.test:
        message = f"{document.place(('data', 'test'))}: only a simulation has a central test set"
        raise ConfigError(message, hint="leave out data.test, and evaluate the finished model on these images")
    dataset = plugin_class("quorate.data.datasets", site.data.name, allowed=site.plugins)
    params = typed_params(dataset, site.data.name, site.data.params, *document.below("data", "params"))
    params = absolute_paths(dataset, params, folder)
    load("quorate.data.datasets", Choice(name=site.data.name, params=params), allowed=site.plugins)
    partition = site.data.partition
    if partition is not None:
        plugin = plugin_class("quorate.data.partitions", partition.name, allowed=site.plugins)
        typed = typed_params(plugin, partition.name, partition.params, *document.below("data", "partition", "params"))
        partition = Choice(name=partition.name, params=typed)
        load("quorate.data.partitions", partition, allowed=site.plugins)
    data = site.data.model_copy(update={"params": params, "partition": partition})
    return site.model_copy(update={"data": data.with_corrections_from(folder)})


def _check_policy(policy: Policy, document: Document) -> None:
    """Raise ConfigError for a misspelt plugin, which would make the site refuse the runs that its owner wants."""
    for key, family in (("methods", "quorate.learning.methods"), ("backbones", "quorate.models")):
        for name in getattr(policy, key) or ():
            if not {":", "/"} & set(name) and name not in names(family):
                where = document.place(("policy", key))
                raise ConfigError(f"{where}: policy.{key}: unknown name {name!r}", hint=suggestion(name, names(family)))


def site_owners(site: SiteData, name: str, cache: Path) -> Owners:
    """The owners of the images that a site can use now, as in a first run without privacy. Raises DataError."""
    return owners_of(with_copies(site_images(site, cache), cache), site.data, seed=0, site=name)


def check_site(path: Path, name: str, cache: Path) -> SiteData:
    """Read a site.yaml, and its data as a run would. Raises ConfigError, and DataError with the name of the site."""
    return _with_classes(path, name, cache)[0]


def _with_classes(path: Path, name: str, cache: Path) -> tuple[SiteData, tuple[str, ...], Objective]:
    """As `check_site`, with the classes and the objective of the data."""
    site = read_site(path)
    try:
        owners = site_owners(site, name, cache)
        if site.policy.level == "masks":
            owners, _ = without_rare_images(owners, site.policy)
        return site, owners.classes, owners.objective
    except DataError as e:
        e.message = f"site {name}: {e.message}"
        raise


def recorded_by_client(owners: Owners) -> dict[str, tuple[str, ...]]:
    """Return `Description.recorded`."""
    found = {name: recorded_labels(owner.images.take(owner.parts.train)) for name, owner in owners.clients.items()}
    return {name: labels for name, labels in found.items() if labels is not None}


def shared_domains(owners: Owners, site: SiteData | None) -> dict[str, tuple[str, ...]]:
    """The domains that runs learn, by owner. Folders may be named after people, so a site must opt in.

    Without that it only names the domains after which it has named owners anyway. site: None for the pool.
    """
    partition = site.data.partition if site else None
    shares_all = site is None or site.share_domains or (partition and partition.name == "by_domain")
    named = owners.clients | owners.held_out if shares_all else owners.held_out
    return {name: owner.domains for name, owner in named.items()}


@dataclass(frozen=True)
class Claim:
    """Who serves a site, and with which data. It is stored as its `str`.

    host: a digest of the machine's name. config: of that and of `data` in site.yaml. digests: of the files.
    key_id: tells whether two claims were made with the same secret. files: their number.
    """

    host: str
    config: str
    digests: tuple[str, ...]
    key_id: str = ""
    files: int = 0

    @classmethod
    def of(cls, data: Data, secret: bytes = b"") -> "Claim":
        """The claim of this machine with these data, whose paths are absolute. secret: see `site_secret`."""
        host = socket.gethostname().encode()
        roots = [Path(value) for value in data.params.values() if isinstance(value, str | Path)]
        files = sorted(file for root in roots if root.is_absolute() for file in _files(root))
        return cls(
            host=f"host-{machine_digest(secret)}",
            config=_keyed(secret, host + canonical(data)),
            digests=tuple(_keyed(secret, summary) for summary in _summaries(files)),
            key_id=_keyed(secret, b""),
            files=len(files),
        )

    @classmethod
    def parse(cls, text: str) -> "Claim":
        """The claim that `str` has written. Any other text is the claim of a stranger."""
        match text.split():
            case [host, config, *digests, "key", key_id, files] if files.isdecimal() and len(files) < 16:
                return cls(host, config, tuple(digests), key_id, int(files))
        return cls("another worker", "", ())

    def __str__(self) -> str:
        return " ".join((self.host, self.config, *self.digests, "key", self.key_id, str(self.files)))

    def same_data(self, other: "Claim") -> bool:
        """Whether both serve the same data, even if some files were added or deleted between their starts.

        Workers with different secrets can only compare their numbers of files.
        """
        if self.config == other.config:
            return True
        if self.key_id != other.key_id or not self.digests:
            return self.files == other.files
        return 4 * len(set(self.digests) & set(other.digests)) > len(self.digests)


def machine_digest(secret: bytes) -> str:
    """What stands for the name of this machine outside the site. secret: see `site_secret`."""
    return _keyed(secret, socket.gethostname().encode())


def site_secret(private: Path) -> bytes:
    """Random bytes that never leave the site. Its private folder keeps them, unless that cannot be written."""
    path, secret = private / ".secret", secrets.token_bytes(32)
    with contextlib.suppress(OSError):  # also if the file exists
        private.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_whole(path, secret, move_once)
    with contextlib.suppress(OSError):
        secret = read_whole(path, len(secret)) or secret
    return secret


@contextlib.contextmanager
def claimed(
    state: StateStore, site: str, data: Data, secret: bytes = b"", private: Path | None = None, *,
    on_loss: Callable[[], None] = lambda: None,
) -> Iterator[None]:  # fmt: skip
    """Claim a site while the block runs. Raises ConfigError if another worker serves it with other data.

    private: the folder that all workers must share. It gets the digests and the number of files in place of the state
    store. on_loss: called in a thread if a worker with another such folder has taken the claim, as it can during an
    outage. It should end the block, which then raises ConfigError. Raises StoreError.
    """
    key = claim_name(site)
    own = Claim.of(data, secret)
    losses: list[ConfigError] = []

    def renew() -> None:
        if state.acquire(key, told, CLAIM_S) or private is None or losses:
            return
        try:
            _acquire(state, told, own, site, private)
        except ConfigError as e:
            losses.append(e)
            on_loss()

    with _kept_in(private, own, secret) if private else contextlib.nullcontext(str(own)) as told:
        _acquire(state, told, own, site, private)
        try:
            with repeating(renew, RENEW_S):
                yield
        finally:
            with contextlib.suppress(StoreError):
                state.release(key, told)
    if losses:
        raise losses[0]


@contextlib.contextmanager
def _kept_in(private: Path, claim: Claim, secret: bytes) -> Iterator[str]:
    """Keep a claim in a locked file for the site's other workers. Yields its part that does not depend on the files.

    A copy of the folder has the file too, but neither its lock nor the folder's inode.
    """
    path = private / CLAIMS / secrets.token_hex(8)
    with contextlib.ExitStack() as held:
        with store_errors("the claim of this worker"):
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            folder = path.parent.stat()
            told = f"{claim.host} {claim.config} {_keyed(secret, canonical([folder.st_dev, folder.st_ino]))}"
            held.callback(_discard, path)
            file = held.enter_context(path.open("xb", buffering=0))
            wait_for_lock(file.fileno())
            file.write(f"{told}\n{claim}".encode())
        yield told


def _discard(path: Path) -> None:
    with contextlib.suppress(OSError):  # without its lock it counts for nothing
        path.unlink()


def _claim_of(told: str, private: Path | None) -> Claim | None:
    """The whole claim of another worker; None unless that is at work in this very private folder."""
    if private is None:
        return Claim.parse(told)
    for path in matching(private / CLAIMS, "[!.]*"):
        with contextlib.suppress(OSError), open_regular(path) as file:  # its worker may just have ended
            name, _, claim = file.read(LONGEST_CLAIM).decode(errors="replace").partition("\n")
            if name == told and has_owner(file, path):
                return Claim.parse(claim)
    return None


def _acquire(state: StateStore, told: str, own: Claim, site: str, private: Path | None) -> None:
    key = claim_name(site)
    until = time.monotonic() + CLAIM_S + 1  # the claim of a worker that has died expires before that
    while not state.acquire(key, told, CLAIM_S):
        owner = state.owner(key)
        other = _claim_of(owner[0], private) if owner else own
        if owner and other and own.same_data(other):
            return
        if time.monotonic() > until:
            if other is None:
                hint = "stop that worker, or share its folder `private`: a copy would split the ledger and the budget"
                raise ConfigError(f"a worker with another private folder already serves site {site}", hint=hint)
            raise ConfigError(
                f"{other.host} already serves site {site} with other data",
                hint="give each site its own name; if the data are the same, restart the other worker first",
            )
        time.sleep(0.5)


def _keyed(secret: bytes, data: bytes) -> str:
    return hmac.digest(secret, data, "sha256").hex()[:16]


def _summaries(files: list[tuple[str, Path]]) -> Iterator[bytes]:
    """For each of DIGESTS buckets with several files: their names and sizes, and the first 64 KiB of one."""
    buckets = defaultdict(list)
    for name, path in files:
        with contextlib.suppress(OSError):
            buckets[zlib.crc32(os.fsencode(name)) % DIGESTS].append((path, f"{name}\0{path.stat().st_size}\0"))
    for _, bucket in sorted(buckets.items()):
        if len(bucket) > 1:
            with contextlib.suppress(OSError), open_regular(bucket[0][0]) as file:
                yield file.read(65_536) + os.fsencode("".join(entry for _, entry in bucket))


def _files(root: Path) -> Iterator[tuple[str, Path]]:
    """The files under a folder with their relative names, or the one file."""
    if is_file(root):
        yield root.name, root
    # Not `folder_walk`: a site's workers compare their claims, so this list must stay the same when one of them is
    # upgraded.
    for folder, _, files in os.walk(root):
        yield from ((str(Path(folder, name).relative_to(root)), Path(folder, name)) for name in files)
