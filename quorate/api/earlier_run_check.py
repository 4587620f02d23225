"""What `quorate check` says of a simulation with `start_from`: what becomes of the split and of the classes."""

from quorate.api.findings import Findings
from quorate.data.image_contents import with_contents
from quorate.data.images import Images
from quorate.data.splitting.label_records import with_relabelled
from quorate.data.splitting.owners import Owners
from quorate.data.splitting.run_split import Splitter
from quorate.orchestrator.experiment import _earlier_classes, starting_model
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.renamed_classes import Holding, Renames
from quorate.orchestrator.experiment.start_differences import Differences
from quorate.schemas.scores.class_changes import EarlierClasses
from quorate.schemas.splits import EarlierRun


def after_earlier_run(
    plan: Plan, earlier: EarlierRun, images: Images, findings: Findings
) -> tuple[Owners, tuple[str, ...]]:
    """Return the owners with the split that they will have, and the classes of the run."""
    experiment, images = plan.experiment, with_contents(images)
    assert experiment.data is not None, "it is a simulation"
    splitter = Splitter.of(experiment, experiment.data)
    before = earlier.split or splitter.as_in(earlier).guess(images)
    record, changes = splitter.decide(images, [before])
    findings.warnings += starting_model.split_warnings(changes)
    adapter = starting_model.read(str(experiment.start_from))
    owners, known = splitter.owners(images, record), adapter.facts.classes
    changes = changes and with_relabelled(changes, images, before, known)
    renames = Renames(experiment, known, [Holding(owners.classes, changes)])
    classes = starting_model.classes_of(experiment, owners.classes, renames.clear)
    class_changes = EarlierClasses.among(classes, known, renames.clear).changes(classes)
    for sentence in class_changes.sentences():
        findings.add_fact(sentence, is_main=True)
    findings.warnings += Differences(adapter, experiment, plan.method).renamed_texts(class_changes)
    findings.warnings += _earlier_classes.warnings(earlier.run, renames, plan.method)
    return owners, classes
