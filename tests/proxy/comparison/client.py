"""One client, played twice: to a node and through the proxy. Compares all that it receives."""

from collections import deque

from balsadb.resp.frames import decode_frame
from proxy.comparison import permitted
from proxy.comparison.command import SIDES, Pair, command, shown
from proxy.comparison.connection import CLOSED, NOTHING, OK, QUEUED, Connection


class Difference(Exception):
    """The proxy has not behaved like the node."""

    def __init__(self, client, what, expected, got, *, fits_move=False):
        self.client = client
        self.fits_move = fits_move
        """True if a move that the seed has not planned would permit this. It never permits other data."""
        if isinstance(expected, bytes):
            unequal = (at for at, (one, other) in enumerate(zip(expected, got, strict=False)) if one != other)
            start = max(0, next(unequal, min(len(expected), len(got))) - 150)
            what += f", from byte {start}" if start else ""
            expected, got = shown(expected[start:], 400), shown(got[start:], 400)
        super().__init__(f"{what}\n  node:  {expected}\n  proxy: {got}")


class Undecided(Exception):
    """The sides may differ from now on (differences 7 and 9)."""


class Client:
    """Once it is closed, it sends nothing, and every reply is `CLOSED`."""

    def __init__(self, play, name):
        self.name = name
        self.node, self.proxy = self.sides = [Connection(port, play.rig.patience) for port in play.rig.ports]
        self.user = "default"
        self.logins = set()
        """All users as which it has logged in."""
        self.has_selected = False
        """True if it may have left database 0."""
        self.is_closed = self.is_blocked = False
        self.may_be_closed = False
        """Set while difference 6 applies."""
        self.flushes = 0
        """How often difference 4 has occurred."""
        self.due = deque()
        """The unanswered commands, each with the relay's `cuts` and `late_uses` when it was sent."""
        self._play = play

    @property
    def only_listens(self):
        return self.node.subscribes and not self.node.resp3

    def ask(self, given):
        """Send a command, compare the replies, and return that of the node."""
        return self.ask_all([given])[0]

    def ask_all(self, commands):
        self.send(commands)
        return self.receive()

    def ask_pair(self, given):
        """Return the values with which the sides answer a command such as CLIENT ID; None after an error."""
        self.send([given])
        replies = self._receive_one()
        if replies[0][:1] not in b":$":
            return None
        return Pair(*[one[1:-2] if one.startswith(b":") else decode_frame(one) for one in replies])

    def send(self, commands):
        commands = [command(one) for one in commands]
        relay = self._play.rig.relay
        self.due += [(one, relay.cuts, relay.late_uses) for one in commands if not one.silent]
        if self.is_closed:
            return
        self._play.sending(self, commands)
        for side in SIDES:
            self.sides[side].send(b"".join(one.encoded(side) for one in commands))

    def receive(self):
        """Compare the replies to all unanswered commands, and return those of the node."""
        replies = [self._receive_one()[0] for _ in range(len(self.due))]
        self.is_blocked = False
        return replies

    def _receive_one(self):
        sent, cuts, late_uses = self.due.popleft()
        if self.is_closed:
            return CLOSED, CLOSED
        expected, got = [side.reply_to(sent) for side in self.sides]
        self._play.note(self, f"  <- {shown(expected)}")
        while self.may_be_closed and got.startswith((b"-WRONGPASS", b"-NOAUTH")):
            got = self.proxy.read()
        if got == CLOSED and (expected == CLOSED or self.may_be_closed):
            self.close()
            return CLOSED, CLOSED
        is_equal = permitted.normalized(sent, expected) == permitted.normalized(sent, got)
        was_cut = self._play.rig.relay.cuts > cuts
        is_excused = was_cut and permitted.is_lost_count(sent, expected, got)
        if expected == NOTHING or not (is_equal or is_excused):
            self._differ(sent, cuts, late_uses, expected, got)
        self._follow(sent, expected)
        return expected, got

    def fail_to_block(self):
        """Report that the proxy has answered a command that blocks at the node."""
        self._differ(*self.due.popleft(), b"(blocks)", self.proxy.read())

    def _differ(self, sent, cuts, late_uses, expected, got):
        relay = self._play.rig.relay
        if relay.cuts > cuts and permitted.is_lost_refusal(sent, expected, got):
            raise Undecided
        if relay.cuts > cuts and self._is_lost_session(sent, got) and relay.late_uses > late_uses:
            raise Undecided
        fits_move = permitted.fits_move(sent, expected, got)
        raise Difference(self, f"the reply to {sent}", expected, got, fits_move=fits_move)

    def _is_lost_session(self, sent, reply):
        """Tell whether a reply is difference 9, or belongs to a transaction that ends with that."""
        if permitted.is_lost_pop(sent, reply):
            return True
        while reply in (OK, QUEUED) and self.due:
            reply = self.proxy.reply_to(self.due.popleft()[0])
            self._play.note(self, f"  the proxy goes on with {shown(reply)}")
        return permitted.is_lost_session(reply)

    def _follow(self, sent, reply):
        if sent.name == b"RESET" and reply == b"+RESET\r\n":
            self.user, self.logins, self.has_selected = "default", set(), False
        elif sent.name == b"SELECT" and not reply.startswith(b"-"):
            self.has_selected = reply != OK or sent.words[1] != b"0"
        elif b"AUTH" in sent.words and (reply == OK or reply[:1] in b"*%"):
            after = sent.words[sent.words.index(b"AUTH") + 1 :]
            self.user = after[0].decode() if len(after) > 1 else "default"
            self.logins.add(self.user)

    def compare_pushes(self):
        """Compare the push messages that either side has received, waiting for those of the other."""
        while not self.is_closed:
            for side in self.sides:
                side.poll()
            if not (self.node.pushes or self._proxy_has_push()):
                return
            self.node.wait(lambda: self.node.pushes)
            self.proxy.wait(self._proxy_has_push)
            expected, got = [
                side.pushes.popleft() if side.pushes else CLOSED if side.has_ended else NOTHING
                for side in self.sides
            ]
            self._play.note(self, f"  <= {shown(expected)}")
            if expected != got and not self._swaps_patterns(expected, got):
                fits_move = got in (CLOSED, permitted.FLUSH)  # differences 3 and 4
                raise Difference(self, "a push message", expected, got, fits_move=fits_move)

    def _swaps_patterns(self, expected, got):
        """Allow for difference 5: let `got` take the place of `expected` among the proxy's pushes."""
        pushes = self.proxy.pushes
        if not (self._play.moves and all(b"\npmessage\r" in one[:20] for one in (expected, got))):
            return False
        if decode_frame(expected)[2:] != decode_frame(got)[2:] or not self.proxy.wait(
            lambda: expected in pushes
        ):
            return False
        pushes[pushes.index(expected)] = got
        return True

    def _proxy_has_push(self):
        pushes = self.proxy.pushes
        while self._play.moves and pushes and pushes[0] == permitted.FLUSH:
            pushes.popleft()
            self.flushes += 1
        return bool(pushes)

    def expect_flush(self, earlier):
        """Wait until the proxy has told the client to flush its cache more than `earlier` times."""
        if not self.proxy.wait(lambda: self._proxy_has_push() or self.flushes > earlier):
            raise Difference(self, "the invalidation after a move", permitted.FLUSH, NOTHING)

    def half_close(self):
        if not self.is_closed:
            self._play.note(self, "closes its sending side")
            for side in self.sides:
                side.half_close()

    def expect_end(self, *, only_proxy=False):
        """Check that the connections end without a further reply."""
        if self.is_closed:
            return
        expected, got = CLOSED if only_proxy else self.node.read(), self.proxy.read()
        if not expected == got == CLOSED:
            raise Difference(self, "the end of the connection", expected, got)
        self.close()

    def close(self):
        if not self.is_closed:
            self._play.note(self, "disconnects")
        self.is_closed, self.is_blocked = True, False
        for side in self.sides:
            side.socket.close()
