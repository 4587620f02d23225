"""What a site keeps and checks while it protects its updates: its answers, its key holder and its noisy scores."""

from dataclasses import dataclass, replace

from quorate.learning.privacy.routes import vouched_traits
from quorate.schemas.messages import ClientSlot
from quorate.schemas.privacy import Enrolment, Privacy
from quorate.schemas.scores.noisy import NoisyCounts
from quorate.workers.execution.task_inputs import TaskInputs
from quorate.workers.governance.gate import Gate
from quorate.workers.privacy import choice
from quorate.workers.privacy.answers import Answers, scope_of
from quorate.workers.privacy.noisy_counts import ExactCounts, weights_of_test_images
from quorate.workers.scoring.owner_scores import Evaluation


@dataclass(frozen=True)
class SiteRecords:
    """The `protection.mechanism.Site` of one task."""

    inputs: TaskInputs
    gate: Gate

    @property
    def enrolment(self) -> Enrolment | None:
        """As in site.yaml."""
        return self.gate.site.key_holder

    def answers(self, owner: str, budget: Privacy) -> Answers:
        """Return what an owner has sent in this run. Raises Refused if the run began with other settings."""
        private = self.gate.site.private
        run = self.inputs.task.run
        choice.bind(private, run, self.inputs.sent)
        answers = Answers(private, run, owner, budget, scope_of(self.inputs.setting))
        return replace(answers, on_answer=self.gate.expect_update)

    def admit_draw(self) -> None:
        """Raise Refused if the site's budget allows no new noisy update."""
        self.gate.admit_draw()

    def noisy_counts(self, slot: ClientSlot, found: Evaluation) -> NoisyCounts | None:
        """Return what the site tells of the last version, with `evaluate.noisy_scores`."""
        inputs = self.inputs
        experiment = inputs.setting.experiment
        has_exact_model = inputs.method.has_personal_models and not vouched_traits(inputs.method.unwrapped).noisy_state
        is_due = experiment.evaluate.noisy_scores and inputs.has_last_version and not has_exact_model
        if not (is_due and (privacy := experiment.unit_privacy) and self.answers(slot.client, privacy).has_any()):
            return None
        weights = weights_of_test_images(found.owner, privacy.unit)
        exact = ExactCounts.of(found.test, found.zero_shot, weights, len(inputs.setting.classes))
        return self.gate.noisy_counts(slot.client, exact)
