"""The error of a backbone whose weights a machine does not have."""

from quorate.schemas.errors import ConfigError


class WeightsUnavailable(ConfigError):
    """public: the reason as a site may send it, without its paths and without what its network has answered."""

    def __init__(self, message: str, *, hint: str = "", public: str = "") -> None:
        super().__init__(message, hint=hint)
        self.public = public or "it cannot read the weights of the backbone (its worker's log says why)"

    @classmethod
    def of_download(cls, name: str, message: str, hint: str) -> "WeightsUnavailable":
        """name: of the model, as the experiment gives it and as `quorate weights` takes it."""
        cure = f"on a machine with internet, run `quorate weights {name}`, and bring the folder to the site"
        return cls(message, hint=hint, public=f"it cannot download the backbone, and has no copy of it ({cure})")
