"""The common base class of the exceptions in sage_cluster and sage_lab."""


class ExplainedError(Exception):
    """An error that says what went wrong, where it happened, and how to fix it.

    ``what`` is the message, ``where`` names a host, file or configuration key, and ``fix`` is the suggested remedy.
    """

    def __init__(self, what: str, *, where: str = "", fix: str = "") -> None:
        self.what = what
        self.where = where
        self.fix = fix
        super().__init__(what)

    def __str__(self) -> str:
        text = f"{self.where}: {self.what}" if self.where else self.what
        return f"{text}\n  -> {self.fix}" if self.fix else text
