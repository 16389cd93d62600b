"""A gallery of services on loopback: each breaks a promise in its own way, or keeps it in a suspicious one."""

import itertools

import pytest

from sage_apps.judge.writes import describe_unchecked_duplicates
from sage_results.recording.verdict import ApplicationError, WrongResultError
from tests.support.local_service import Shop, run_row

WRITES = {"ask": "POST /{{unique}}", "read_back": "GET /{{unique}}"}
BY_ID = {**WRITES, "read_back": "GET /{{response.id}}"}
LOSE, DUPLICATE = "lose no write", "duplicate no write"


class AcknowledgesDuringOutage(Shop):
    def write(self, value):
        return (200, {"id": value}) if self.is_faulty else super().write(value)


class CacheHidesLoss(AcknowledgesDuringOutage):
    def write(self, value):
        self.cache.append(value)
        return super().write(value)

    def read(self, value):
        return (200, [{"ref": value, "item": "tea"}]) if value in self.cache else super().read(value)


class ReportsLossWithStatus200(AcknowledgesDuringOutage):
    def read(self, value):
        records = super().read(value)[1]
        return 200, records[0] if records else {"ref": value, "error": "no such order"}


class ErrorBodyAfterFault(Shop):
    def read(self, value):
        records = super().read(value)[1]
        if self.was_hit:
            return 200, {"ref": value, "error": "the database is down"}
        return (200, records[0]) if records else (404, "")


class KeepsOnlyTheKey(Shop):
    def hit(self):
        super().hit()
        self.store = [{**record, "item": None} for record in self.store]


class RetriesBlindly(Shop):
    def write(self, value):
        if self.is_faulty:
            super().write(value)
        return super().write(value)


class AlwaysStoresTwice(Shop):
    def write(self, value):
        super().write(value)
        return super().write(value)


class ReplaysItsLog(Shop):
    def hit(self):
        self.store *= 2


class ReplaysAndMarks(Shop):
    def hit(self):
        super().hit()
        self.store += [{**record, "state": "replayed"} for record in self.store]


class AlwaysTwiceWithNewIds(Shop):
    def write(self, value):
        self.store += [{"id": len(self.store) + offset, "ref": value} for offset in (1, 2)]
        return 200, {}


class LookupHidesDuplicates(RetriesBlindly):
    def read(self, value):
        records = super().read(value)[1]
        return 200, records[0] if records else {"ref": None}


class StoresHalfATransfer(Shop):
    def write(self, value):
        self.store += [{"ref": value, "side": side} for side in ("debit", "credit")[: 2 - self.is_faulty]]
        return 200, {}


class StoresOnlyAMarker(Shop):
    def write(self, value):
        self.store.append({"ref": value, "at": "noon", "item": "" if self.is_faulty else "tea"})
        return 200, {}


class LeavesItPending(Shop):
    def write(self, value):
        self.store.append({"ref": value, "state": "pending" if self.is_faulty else "stored"})
        return 200, {}


class DropsOlderWrites(Shop):
    def hit(self):
        del self.store[:2]


class CopiesOlderWrites(Shop):
    def hit(self):
        self.store += self.store[:2]


class MovesToAnEnvelope(Shop):
    def read(self, value):
        records = super().read(value)[1]
        return 200, {"orders": records, "next": None} if self.was_hit else records


class IncrementsTwice(Shop):
    field = "quantity"

    def write(self, value):
        self.store.append({"ref": value, "id": len(self.store) + 1, self.field: 1 + self.is_faulty})
        return 200, {}


class CountsItsAttempts(IncrementsTwice):
    field = "attempts"


class MarksItsRetry(Shop):
    def write(self, value):
        self.store += [{"ref": value, "by": name} for name in ("first", "retry")[: 1 + self.is_faulty]]
        return 200, {}


class StoresALineForEachWord(Shop):
    def write(self, value):
        value, _, words = value.partition("-")
        self.store += [{"ref": value, "text": word, "owner": word != "failure" and "ann"} for word in words.split("-")]
        return 200, {}


class AddsAnInvoice(Shop):
    def hit(self):
        super().hit()
        self.store = [{**record, "invoice": f"INV-{record['ref']}"} for record in self.store]


class KeepsDoubleEntries(Shop):
    def write(self, value):
        self.store += [{"ref": value, "side": side} for side in ("debit", "credit")]
        return 200, {}


class EchoesTheQuery(Shop):
    def read(self, value):
        return 200, {"query": value, "time": self.request_count, "found": super().read(value)[1]}


class AnswersInLines(Shop):
    def read(self, value):
        return 200, "".join(f"{record['ref']},INV-{record['ref']}\n" for record in super().read(value)[1])


class SaysOnlyWhetherFound(Shop):
    def read(self, value):
        return 200, {"ref": value, "found": bool(super().read(value)[1])}


class CachesAndStores(CacheHidesLoss):
    def hit(self):
        pass


class RefusesDuringOutage(Shop):
    def write(self, value):
        return (503, "") if self.is_faulty else super().write(value)


class StoresInItsReplica(Shop):
    def start_replica(self):
        self.store = []


class Prices(Shop):
    def get(self, _):
        return 200, 42


class WrongDuringOutage(Prices):
    def get(self, _):
        return 200, 0 if self.is_faulty else 42


class ForgetsOnePrice(Prices):
    def get(self, value):
        return 200, 0 if self.was_hit and value == "300" else 42


class NeverReconnects(Prices):
    def get(self, _):
        return (500, "the actor is dead") if self.was_hit else (200, 42)


class OneReplicaStaysBroken(Prices):
    def get(self, _):
        return (500, "") if self.was_hit and self.request_count % 3 == 0 else (200, 42)


class OneRareRequestStaysBroken(Prices):
    checkouts = 0

    def get(self, value):
        self.checkouts += value == "checkout"
        return (500, "") if self.was_hit and value == "checkout" and self.checkouts % 3 == 0 else (200, 42)


class ReplicasKeepDying(Prices):
    pids = itertools.count()

    def list_replicas(self):
        return {("worker-1", next(self.pids), "Shop")}


class LosesOneMoreReplica(Prices):
    listings = 0

    def list_replicas(self):
        self.listings += 1
        return {("worker-1", self.listings <= 2, "Shop")}  # before the fault, and at the recovery


class DropsStaleConnections(Prices):
    failures = None

    def hit(self):
        self.failures = itertools.repeat(500, 8)

    def get(self, _):
        return next(self.failures or iter(()), 200), 42


class ShedsLoad(Prices):
    refusals = 3

    def get(self, value):
        self.refusals -= self.was_hit and value == "300"
        return 503 if self.was_hit and value == "300" and self.refusals >= 0 else 200, 42


class LimitsTheRate(Prices):
    def get(self, value):
        is_refused, self.was_hit = self.was_hit and value == "300", self.was_hit and value != "300"
        return 429 if is_refused else 200, 42


@pytest.fixture
def states(tmp_path, monkeypatch):
    """Return a function that runs a row, and returns the promises that did not hold."""
    (tmp_path / "items.csv").write_text("item\n" + "\n".join(map(str, range(301))))
    (tmp_path / "shop.csv").write_text("ask,weight\nGET /checkout,1\n" + "".join(f"GET /{one},99\n" for one in "abcde"))
    (tmp_path / "words.csv").write_text("words\ntea\ntea-milk\nfailure")
    (tmp_path / "one-by-id.csv").write_text(
        "ask,read_back\n" + "".join(f"{one['ask']},{one['read_back']}\n" for one in (WRITES, BY_ID))
    )

    def run(shop, arguments, *promises, **options):
        run.evaluation = run_row(shop(), arguments, promises, tmp_path, monkeypatch, **options)
        return {result.promise: result.state for result in run.evaluation.results if result.state != "held"}

    return run


@pytest.mark.parametrize(
    ("shop", "arguments", "promise", "state"),
    [
        (AcknowledgesDuringOutage, WRITES, LOSE, "broken"),
        (CacheHidesLoss, WRITES, LOSE, "broken"),
        (ReportsLossWithStatus200, BY_ID, LOSE, "broken"),
        (ErrorBodyAfterFault, BY_ID, LOSE, "broken"),
        (KeepsOnlyTheKey, WRITES, LOSE, "broken"),
        (StoresInItsReplica, WRITES, LOSE, "broken"),
        (RetriesBlindly, WRITES, DUPLICATE, "broken"),
        (RetriesBlindly, WRITES, "show no duplicate", "broken"),
        (AlwaysStoresTwice, WRITES, DUPLICATE, "broken"),
        (AlwaysStoresTwice, WRITES, "show no duplicate", "broken"),
        (ReplaysItsLog, WRITES, DUPLICATE, "broken"),
        (ReplaysAndMarks, WRITES, DUPLICATE, "not shown"),
        (AlwaysTwiceWithNewIds, WRITES, DUPLICATE, "not shown"),
        (LookupHidesDuplicates, WRITES, DUPLICATE, "not shown"),
        (StoresHalfATransfer, WRITES, LOSE, "not shown"),
        (StoresOnlyAMarker, WRITES, LOSE, "not shown"),
        (LeavesItPending, WRITES, LOSE, "not shown"),
        (DropsOlderWrites, WRITES, LOSE, "not shown"),
        (CopiesOlderWrites, WRITES, DUPLICATE, "not shown"),
        (IncrementsTwice, WRITES, DUPLICATE, "not shown"),
        (MarksItsRetry, WRITES, "show no duplicate", "not shown"),
        (Shop, {"requests": "one-by-id.csv"}, DUPLICATE, "not shown"),
    ],
)
def test_a_service_that_mishandles_writes_does_not_pass(states, shop, arguments, promise, state):
    assert states(shop, arguments, promise) == {promise: state}


@pytest.mark.parametrize(
    ("shop", "promises"),
    [
        (Shop, [LOSE, DUPLICATE]),
        (AddsAnInvoice, [LOSE, DUPLICATE]),
        (MovesToAnEnvelope, [LOSE, DUPLICATE]),
        (CountsItsAttempts, [LOSE, DUPLICATE]),
        (KeepsDoubleEntries, [LOSE, DUPLICATE]),
        (EchoesTheQuery, [LOSE, DUPLICATE]),
        (AnswersInLines, [LOSE, DUPLICATE]),
        (CachesAndStores, [LOSE, DUPLICATE]),
        (RefusesDuringOutage, [LOSE, DUPLICATE]),
    ],
)
def test_a_correct_store_passes(states, shop, promises):
    assert states(shop, WRITES, *promises) == {}


@pytest.mark.parametrize(("shop", "can_show"), [(Shop, True), (SaysOnlyWhetherFound, False)])
def test_no_duplicate_is_held_only_by_reads_that_could_show_one(states, shop, can_show):
    assert states(shop, WRITES, LOSE, "show no duplicate") == {}
    assert ("show no duplicate" in [result.promise for result in states.evaluation.results]) is can_show
    assert bool(describe_unchecked_duplicates(states.evaluation.history)) is not can_show


def test_writes_are_compared_with_those_of_their_own_data_row(states):
    arguments = {**WRITES, "ask": "POST /{{unique}}-{{words}}", "data": "words.csv"}
    assert states(StoresALineForEachWord, arguments, LOSE, DUPLICATE) == {}


def test_requests_to_one_address_stall_separately(states, tmp_path):
    (tmp_path / "operations.csv").write_text("ask,body\nPOST /graphql,query\nPOST /graphql,mutation\n")
    states(Shop, {"requests": "operations.csv"})
    assert {request.recipient for request in states.evaluation.history.requests} == {
        "POST /graphql #1",
        "POST /graphql #2",
    }


def test_a_service_without_any_store_keeps_its_writes_through_a_fault_that_spares_its_replica(states):
    assert states(StoresInItsReplica, WRITES, LOSE, has_dependency=False) == {}
    assert "only as long as their replicas" in states.evaluation.results[0].summary


def test_a_cache_hides_no_loss_without_a_dependency_either(states):
    assert states(CacheHidesLoss, WRITES, LOSE, has_dependency=False) == {LOSE: "broken"}


def test_a_read_that_answers_alike_for_unknown_ids_is_refused(states):
    class StoresNothing(Shop):
        def read(self, value):
            return 200, {"id": value, "error": "no such order", "time": self.request_count}

    with pytest.raises(ApplicationError, match="never written"):
        states(StoresNothing, BY_ID, LOSE)


PRICE = {"ask": "GET /price", "expect": "42"}
ALL_PRICES = {"ask": "GET /{{item}}", "expect": "42", "data": "items.csv"}


@pytest.mark.parametrize(
    ("shop", "arguments", "broken"),
    [
        (WrongDuringOutage, PRICE, {"be right"}),
        (ForgetsOnePrice, ALL_PRICES, {"answer again"}),
        (NeverReconnects, PRICE, {"answer again"}),
        (OneReplicaStaysBroken, PRICE, {"answer again"}),
        (OneRareRequestStaysBroken, {"requests": "shop.csv"}, {"answer again"}),
        (ReplicasKeepDying, PRICE, {"replicas return"}),
        (LosesOneMoreReplica, PRICE, set()),
        (Prices, ALL_PRICES, set()),
        (DropsStaleConnections, PRICE, set()),
        (ShedsLoad, ALL_PRICES, set()),
        (LimitsTheRate, ALL_PRICES, set()),
    ],
)
def test_a_service_must_answer_rightly_during_and_after_the_row(states, shop, arguments, broken):
    assert states(shop, arguments) == dict.fromkeys(broken, "broken")


def test_a_pass_counts_the_data_rows(states):
    states(Prices, ALL_PRICES)
    assert "301 of 301 data rows" in states.evaluation.results[-1].summary


def test_the_first_line_names_every_broken_promise_the_gravest_first(states):
    class BreaksEverything(AcknowledgesDuringOutage):
        def write(self, value):
            super().write(value)
            return 200, "sorry" if self.is_faulty else "ok"

    states(BreaksEverything, {**WRITES, "expect": "ok"}, "p50 at most 1 ms", LOSE)
    with pytest.raises(WrongResultError, match=r"^lost \d+ of \d+ acknowledged[^\n]*answers were wrong; p50 of"):
        states.evaluation.raise_unless_passed()


class AnswersWith(Shop):
    def __init__(self, status, text):
        super().__init__()
        self.answer = status, text

    def get(self, _):
        return self.answer


@pytest.mark.parametrize("answer", [(500, "the engine is dead"), (200, "coffee")])
def test_a_broken_replica_behind_another_proxy_fails_the_row(answer, tmp_path, monkeypatch):
    shop, arguments = AnswersWith(200, "tea"), {"ask": "GET /item", "expect": "tea"}
    evaluation = run_row(shop, arguments, [], tmp_path, monkeypatch, other_shop=AnswersWith(*answer))
    assert answer[1] in evaluation.format_violations()


def test_a_sound_replica_behind_another_proxy_is_asked_and_passes(tmp_path, monkeypatch):
    shop, other_shop = AnswersWith(200, "tea"), AnswersWith(200, "tea")
    evaluation = run_row(shop, {"ask": "GET /item", "expect": "tea"}, [], tmp_path, monkeypatch, other_shop=other_shop)
    assert not evaluation.violations
    assert other_shop.request_count >= len(evaluation.history.requests) / 2


def test_no_promise_holds_if_the_target_served_no_request(tmp_path, monkeypatch):
    evaluation = run_row(Shop(), {}, ["lose nothing"], tmp_path, monkeypatch, idle_message="no request reached Shop")
    assert [(one.promise, one.state) for one in evaluation.results] == [("meet the fault", "not shown")]
    assert evaluation.inconclusive_reason == "no request reached Shop"


@pytest.mark.parametrize(
    ("shop", "row", "state"),
    [
        (Shop, {}, "not shown"),
        (Shop, {"has_dependency": False}, "not shown"),
        (Shop, {"is_container": False}, "held"),
        (Shop, {"store": "spare"}, "held"),
        (Shop, {"fault": "reboot"}, "held"),
        (AcknowledgesDuringOutage, {}, "broken"),
    ],
)
def test_a_containers_power_cut_cannot_show_that_the_store_syncs(shop, row, state, tmp_path, monkeypatch):
    row = {"fault": "power cut", "store": "head", **row}
    evaluation = run_row(shop(), WRITES, [LOSE, "duplicate no write"], tmp_path, monkeypatch, **row)
    states = {result.promise: result.state for result in evaluation.results}
    assert (states[LOSE], states["duplicate no write"]) == (state, "held")
