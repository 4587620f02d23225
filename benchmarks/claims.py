"""What each paper claims, and what the stored studies found. The documentation shows these verdicts.

They are written by hand. After measuring a study again, read its tables and correct its verdict: a test checks that
every figure with an interval is in the stored results.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Claim:
    """The verdict on one plugin.

    studies: files of benchmarks/studies/. verdict: a few words for the table of methods. sources: what we had of the
    paper when the plugin was written.
    """

    studies: tuple[str, ...]
    verdict: str
    sources: str
    claim: str
    finding: str


CLAIMS = {
    "feddf": Claim(
        studies=("feddf", "distillation_planted"),
        verdict="no",
        sources="authors' code",
        claim="distilling from all owners' models beats averaging",
        finding="On icons, distillation added nothing to averaging each adapter (-0.5 ± 0.7 points), nor did it if "
        "each owner had few classes (-1.2 ± 1.6). Synthetic data showed no significant gain either.",
    ),
    "fedins": Claim(
        studies=("fedins", "fedins_planted"),
        verdict="only on synthetic data",
        sources="authors' code",
        claim="a pool of slots beats a single one if an owner's images are of several kinds",
        finding="On synthetic styles that no linear model fits, the pool gained 27.5 ± 8.9 points, and needed trained "
        "keys. On icons it did not significantly beat one slot (0.5 ± 0.6) or `fedavg` (0.6 ± 0.7), for 25 times the "
        "bytes. `inside: true` was not studied.",
    ),
    "fedlalr": Claim(
        studies=("fedlalr", "fedlalr_planted"),
        verdict="only on synthetic data",
        sources="abstract, third-party code",
        claim="adaptive learning rates per owner beat one rate for all",
        finding="On synthetic owners whose contrast differs, it gained 62.8 ± 8.0 points over plain SGD, but `shared: "
        "nothing` did as well there. On icons with few classes per owner, its lead over `fedavg` was not significant: "
        "3.2 ± 3.5 with a tuned learning rate, 1.2 ± 2.0 at equal bytes, and none with its default steps. There, "
        "`shared: nothing` lost 15.4 ± 4.7.",
    ),
    "fedmd": Claim(
        studies=("fedmd", "distillation_planted"),
        verdict="no",
        sources="authors' code",
        claim="exchanging class scores beats learning alone, by about 20 points",
        finding="On icons, sharing scores gained nothing significant if owners had most classes (0.9 ± 1.7 points). "
        "It lost 5.3 ± 2.1 if each had only a few. On synthetic data the gain was not significant either, and the "
        "loss was 4.7 ± 2.2.",
    ),
    "fedprox": Claim(
        studies=("fedprox",),
        verdict="yes, with many epochs",
        sources="",
        claim="a proximal term beats FedAvg if owners' data differ",
        finding="On icons with few classes per owner and 20 epochs per task, it beat `fedavg` by 1.9 ± 1.4 points "
        "with the default `mu`, and by 3.4 ± 2.2 with 0.1. The gains of 0.001 and 1 were not significant. With one "
        "epoch and the default `mu`, it had the accuracy of `fedavg` on six sets of photographs.",
    ),
    "licfl": Claim(
        studies=("licfl", "alicfl"),
        verdict="cohorts yes, adaptive rule no",
        sources="excerpts, third-party code",
        claim="a model per cohort beats one for all, and choosing the server rule in each round beats any fixed rule",
        finding="On three synthetic clusters with permuted labels, cohorts gained 54.5 ± 8.4 points, and these were "
        "found exactly. With fewer classes and images per owner they often were not, and the gain fell to 25.7 ± 20.9. "
        "`selection: loss` nearly matched the best fixed rule for small local steps, and was 3.3 ± 2.5 below it for "
        "large ones. `norm_drift` always chose the rule with the shortest steps.",
    ),
    "perada": Claim(
        studies=("perada",),
        verdict="personal yes, distillation no",
        sources="authors' code",
        claim="personal adapters beat a shared one, and distillation helps the shared one generalise",
        finding="On icons with few classes per owner, personal models beat `fedavg` by 9.2 ± 2.7 points, but not "
        "`local_only` (-0.4 ± 0.6). On six sets of photographs their mean was above both (one seed). Distillation "
        "changed nothing: a mean of linear heads already gives the mean logits.",
    ),
    "pfedmac": Claim(
        studies=("pfedmac", "pfedmac_planted"),
        verdict="slightly, on synthetic data",
        sources="third-party code and slides",
        claim="rewarding correlation with the shared model beats staying near it, as pFedMe does",
        finding="With `penalty_unit: step`, it beat pFedMe by 1.1 ± 0.7 points on sparse synthetic data, but not on "
        "icons (0.2 ± 0.6). On icons, its personal models were 10.1 ± 3.8 points above `fedavg` and 1.8 ± 1.6 below "
        "`local_only`, and `sent: 0.25` cost nothing. The unit `weights` did as well on both.",
    ),
    "tripleplay": Claim(
        studies=("tripleplay", "tripleplay_planted", "tripleplay_rank"),
        verdict="no",
        sources="abstract, authors' code",
        claim="attention, generated samples and low rank give more accuracy with fewer resources",
        finding="After five versions on long-tailed icons, it was no better than zero-shot, and 3.7 ± 2.6 points "
        "below `fedavg` with the whole gate, which sent 14 times the bytes. The low rank is the cause: rank 64 was "
        "not significantly worse than the whole gate, with half its bytes. Generated features helped rare classes "
        "only on synthetic data (4.3 ± 3.2), and cost 1.7 ± 1.2 overall there.",
    ),
    "user_centric": Claim(
        studies=("user_centric",),
        verdict="partly",
        sources="authors' code",
        claim="a weighted mean per owner beats one model, and a few streams do nearly as well",
        finding="It beat `fedavg` by 48.1 ± 5.5 points on synthetic clusters with permuted labels, and by 11.7 ± 3.7 "
        "on icons. It never beat `local_only`. Three streams lost 9.4 ± 2.6 on icons.",
    ),
    "zoopfl": Claim(
        studies=("zoopfl", "zoopfl_planted"),
        verdict="only for shifted inputs",
        sources="abstract, introduction",
        claim="adapting the inputs and outputs of a black box gives better personal models",
        finding="On synthetic owners with shifted inputs, adapting these added 5.2 ± 1.1 points, as much as with true "
        "gradients. On icons it gained only 1.5 ± 1.4 over zero-shot, and did not significantly beat the output map "
        "alone, which needs 2 % of the queries. `black_box: clip` was not studied.",
    ),
    "adafl": Claim(
        studies=("adafl",),
        verdict="partly",
        sources="abstract, introduction",
        claim="it is more accurate and stable than uniform selection, with fewer uploads",
        finding="On synthetic data it reached the target with 31 % fewer uploads than a uniform choice of the same "
        "mean size. The growing fraction saved them, not the attention. Accuracy and stability did not differ "
        "significantly.",
    ),
    "oort": Claim(
        studies=("oort",),
        verdict="faster yes, more accurate no",
        sources="authors' code",
        claim="it reaches a target 1.2 to 14.1 times as fast as uniform selection, and ends more accurate",
        finding="On synthetic data it was twice as fast, by preferring fast owners. Final accuracy did not improve "
        "(-2.5 ± 11.2 points). An owner that reports a false loss is asked far more often.",
    ),
    "ca2fl": Claim(
        studies=("ca2fl",),
        verdict="yes",
        sources="abstract",
        claim="calibrating with cached updates converges faster than FedBuff",
        finding="On synthetic owners of two classes each, it needed half of FedBuff's time and ended 11.8 ± 2.5 points "
        "higher, mostly through the cache. With similar owners it changed nothing.",
    ),
    "cvlc": Claim(
        studies=("cvlc",),
        verdict="no",
        sources="abstract, author's code",
        claim="variable code lengths need 17 to 42 % less traffic than the best fixed length",
        finding="In training on synthetic data it did not need significantly less traffic than the best fixed length. "
        "At 0.5 bits it matched float32, as did `fp16` and `int8`, and beat top-k by 5.1 ± 1.8 points. On steep power "
        "laws it saved up to 13 %, and on flat ones it lost up to 6 %.",
    ),
    "privacy": Claim(
        studies=("private",),
        verdict="with many owners",
        sources="",
        claim="differential privacy costs little accuracy if many owners take part",
        finding="On icons with 100 owners, the gain over zero-shot was 3.2 ± 1.7 points without noise, 2.5 ± 2.1 at "
        "epsilon 8, 2.2 ± 1.6 at epsilon 3 and -5.0 ± 2.3 at epsilon 1. With 12 owners it was -9.5 ± 3.4 at epsilon "
        "8.",
    ),
}
