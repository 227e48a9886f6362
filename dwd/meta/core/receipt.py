"""The result of a successful command. It is one flat type, so that stored results stay small and uniform."""

from dwd.base.frozen import fast_dataclass
from dwd.base.ids import JobId, LogIndex, Stamp


@fast_dataclass
class Receipt:
    """Confirms that a command took effect at log index `index` and time `stamp`.

    The meaning of the other fields depends on the command.
    """

    index: LogIndex
    stamp: Stamp
    existed: bool = False
    size: int = 0
    count: int = 0
    """A number of rows or objects, unless the command documents another meaning."""
    more: bool = False

    @property
    def version_id(self) -> int:
        """The ID of the object version or pending write that the command wrote or deleted, stored in `count`."""
        return self.count

    @property
    def job_id(self) -> JobId:
        """The ID of the job that the command created or found. It is stored in `count`."""
        return JobId(self.count)

    @property
    def bucket_epoch(self) -> int:
        """The bucket's epoch (its counter of changes) after the command. It is stored in `count`."""
        return self.count

    @property
    def lease_epoch(self) -> int:
        """The epoch of the job lease that the command granted. It is stored in `count`."""
        return self.count

    @property
    def promised_ballot(self) -> int:
        """The highest Paxos ballot promised for the object key. It is stored in `count`."""
        return self.count


@fast_dataclass
class BatchReceipt(Receipt):
    """The result of a batch of commands. Only `outcomes`, packed by `dwd.base.byte_lists`, is meaningful."""

    index: LogIndex = LogIndex(0)
    stamp: Stamp = Stamp(0)
    outcomes: bytes
