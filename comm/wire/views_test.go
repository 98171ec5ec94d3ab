package wire

import (
	"go/ast"
	"go/parser"
	"go/token"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

type headerView interface{ Put(*Header) }

func always[V headerView](of func(*Header) V) func(*Header) (headerView, bool) {
	return func(h *Header) (headerView, bool) { return of(h), true }
}

func optional[V headerView](of func(*Header) (V, bool)) func(*Header) (headerView, bool) {
	return func(h *Header) (headerView, bool) { return of(h) }
}

// viewCases has each view with the fields that carry it.
var viewCases = []struct {
	kinds  []Kind
	value  headerView
	of     func(*Header) (headerView, bool)
	fields Header
}{
	{[]Kind{Ack}, Loading{3, 7}, optional(LoadingOf), Header{Code: ErrBusy, Seq: 1, At: 3, Hi: 7}},
	{[]Kind{Found}, Loading{3, 7}, optional(LoadingOf), Header{Code: ErrBusy, Count: 1, Lo: 3, Hi: 7}},
	{[]Kind{Scan}, Page{Table: 2, FirstRow: 9, IDsOnly: true}, always(PageOf), Header{Chunk: 2, Lo: 9, Count: 1}},
	{[]Kind{Scan}, Page{}, always(PageOf), Header{}},
	{[]Kind{Found}, TableSize{5}, always(TableSizeOf), Header{Hi: 5}},
	{[]Kind{Lookup, Scan, Found, Input, Received}, Attempt{4}, always(AttemptOf), Header{At: 4}},
	{[]Kind{Pull, Sent, Waiting}, MissedProbe{}, optional(MissedProbeOf), Header{Seq: 1}},
	{[]Kind{Address}, Sockets{3}, always(SocketsOf), Header{Count: 3}},
	{[]Kind{Alive}, Carried{5, 6}, always(CarriedOf), Header{Lo: 5, Hi: 6}},
	{[]Kind{State}, SameState{Len: 2, Castagnoli: 3, IEEE: 4}, optional(SameStateOf), Header{Count: 2, CRC: 3, Seq: 4}},
	{[]Kind{Join, Welcome}, RecordOnly{}, optional(RecordOnlyOf), Header{}},
	{[]Kind{Beat}, Uplink{Broker: "b", Remote: true}, always(UplinkOf), Header{Broker: "b", Hi: 1}},
	{[]Kind{Beat}, Registration{Ready: true, Number: 4}, always(RegistrationOf), Header{Count: 1, Rank: 5}},
	{[]Kind{Beat}, Registration{Number: -1}, always(RegistrationOf), Header{}},
	{[]Kind{Beat}, NodeWait{Round: 2, Node: 3, Neighbour: 4, Waited: 5, Dropped: 6, Completed: 7}, always(NodeWaitOf), Header{Step: 2, Rank: 3, To: 4, Nanos: 5, Count: 6, At: 7}},
	{[]Kind{Report}, Progress{Lo: 2, Hi: 3, FirstLoss: 4, Losses: 5, TablesFull: true, HaltAt: 6, Disk: "full", RetryIn: time.Second, Trains: true}, always(ProgressOf),
		Header{Lo: 2, Hi: 3, At: 4, Count: 5, Free: 7, Text: "full", RetryMillis: 1000, Resumes: 1}},
	{[]Kind{Report}, Progress{TablesFull: true}, always(ProgressOf), Header{Free: 1}},
	{[]Kind{Report}, Progress{}, always(ProgressOf), Header{}},
	{[]Kind{Failing}, Failure{Try: 2, Lasted: 3, Reason: "why"}, always(FailureOf), Header{At: 2, Nanos: 3, Text: "why"}},
	{[]Kind{Hold}, Holder{Nonce: 2, OwnDecision: 3}, always(HolderOf), Header{Run: 2, At: 3}},
	{[]Kind{Saved}, RankSteps{Behind: 2, Hash: 3}, always(RankStepsOf), Header{At: 2, Seq: 3}},
	{[]Kind{Pull}, Float32Request{Wanted: true}, always(Float32RequestOf), Header{Count: 1}},
	{[]Kind{Push}, PreviewRequest{Wanted: true}, always(PreviewRequestOf), Header{Seq: 1}},
	{[]Kind{AskPush}, SentChunks{3}, optional(SentChunksOf), Header{Count: 3}},
	{[]Kind{Serving}, Notice{6}, always(NoticeOf), Header{Nanos: 6}},
	{[]Kind{News}, Reassignment{6}, always(ReassignmentOf), Header{Lo: 6}},
	{[]Kind{Held}, Standstill{true, 6}, always(StandstillOf), Header{Count: 1, Hi: 6}},
	{[]Kind{Serving}, HandoverProgress{6, "a"}, always(HandoverProgressOf), Header{At: 6, Unused: "a"}},
	{[]Kind{AskPiece, Address}, HandedOver{true}, always(HandedOverOf), Header{Lo: 1}},
	{[]Kind{News}, RosterDigest{9, 4}, optional(RosterDigestOf), Header{Digest: 9, Nanos: 4}},
	{[]Kind{News}, SharedBroker{"b", 2}, always(SharedBrokerOf), Header{Broker: "b", Count: 2}},
	{[]Kind{News}, GoingIdle{8}, optional(GoingIdleOf), Header{Seq: 8, Hi: 8}},
	{[]Kind{Piece}, FileRange{Offset: 2, FileSize: 3}, always(FileRangeOf), Header{At: 2, Hi: 3}},
	{[]Kind{Received}, LocalReaders{"a b"}, always(LocalReadersOf), Header{Processes: "a b"}},
	{[]Kind{Push}, Claim{Sum: 7, Near: true}, always(ClaimOf), Header{Digest: 7, Hi: 1}},
	{[]Kind{Matched}, Sum(7), always(MatchedSumOf), Header{Digest: 7}},
	{[]Kind{OfferState}, Copies{Likely: true}, always(CopiesOf), Header{Hi: 1}},
	{[]Kind{Received}, Receipt{Frames: 2, Buffer: 3}, always(ReceiptOf), Header{Seq: 2, Hi: 3}},
	{[]Kind{Received}, DiskResult{Number: 2, Code: ErrGone, Text: "torn", Seal: 3}, always(DiskResultOf), Header{Step: 2, Code: ErrGone, Text: "torn", Source: 3}},
	{[]Kind{AskDelta}, HeldChunk{Exists: true, Checksum: 3}, always(HeldChunkOf), Header{Pulled: 1, Source: 3}},
	{[]Kind{AskDelta}, HeldChunk{}, always(HeldChunkOf), Header{}},
	{[]Kind{Delta}, ChunkUpdate{Whole: true, Version: 2, Checksum: 3}, always(ChunkUpdateOf), Header{Count: 1, Step: 2, Source: 3}},
	{[]Kind{Delta}, LogStatus{Lowest: 2, Logged: 3}, always(LogStatusOf), Header{Lo: 2, At: 3}},
}

// Each view writes the released fields, which [Uses] lists for its kind, and reads its value back from a frame.
func TestHeaderViews(t *testing.T) {
	for _, c := range viewCases {
		for _, kind := range c.kinds {
			h, want := Header{Kind: kind, Job: "j"}, c.fields
			c.value.Put(&h)
			if want.Kind, want.Job = kind, "j"; h != want {
				t.Errorf("%#v writes %+v, want %+v", c.value, h, want)
			}
			for x, i := reflect.ValueOf(c.fields), 0; i < x.NumField(); i++ {
				key, _, _ := strings.Cut(x.Type().Field(i).Tag.Get("msgpack"), ",")
				if !x.Field(i).IsZero() && !slices.Contains(strings.Fields(Uses[kind].Fields), key) {
					t.Errorf("%T writes %s, which Uses does not list for %s", c.value, key, Uses[kind].Name)
				}
			}
			m, err := Decode(Append(nil, &h, nil), nil)
			if err != nil {
				t.Fatal(err)
			}
			if got, ok := c.of(&m.Header); !ok || got != c.value {
				t.Errorf("%#v is read from a %s as %#v, %v", c.value, Uses[kind].Name, got, ok)
			}
		}
	}
}

// A view that a message may lack is not found in the messages that resemble it.
func TestAbsentViews(t *testing.T) {
	for _, c := range []struct {
		of func(*Header) (headerView, bool)
		h  Header
	}{
		{optional(LoadingOf), Header{Kind: Ack, Code: ErrBusy, Lo: 1, Hi: 1}},
		{optional(LoadingOf), Header{Kind: Found, Code: ErrBusy, Seq: 1}},
		{optional(LoadingOf), Header{Kind: Sent, Seq: 1}},
		{optional(MissedProbeOf), Header{Kind: Sent, Seq: 2}},
		{optional(SameStateOf), Header{Kind: State, CRC: 3}},
		{optional(RecordOnlyOf), Header{Kind: Join, Seq: 1}},
		{optional(GoingIdleOf), Header{Kind: News, Seq: 8}},
	} {
		if got, ok := c.of(&c.h); ok {
			t.Errorf("%#v is read from %+v", got, c.h)
		}
	}
}

// Values beyond a field's range saturate instead of wrapping around.
func TestViewsSaturate(t *testing.T) {
	var h Header
	if (NodeWait{Waited: -1, Dropped: 1 << 40}).Put(&h); h.Nanos != 0 || h.Count != math.MaxUint32 {
		t.Errorf("waited %d, dropped %d", h.Nanos, h.Count)
	}
	if got := ReceiptOf(&Header{Hi: math.MaxUint64}).Buffer; got != math.MaxInt64 {
		t.Errorf("a buffer of %d bytes", got)
	}
}

func TestEveryViewHasACase(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "views.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	tested := map[string]bool{}
	for _, c := range viewCases {
		tested[reflect.TypeOf(c.value).Name()] = true
	}
	ast.Inspect(file, func(n ast.Node) bool {
		if spec, ok := n.(*ast.TypeSpec); ok && spec.Name.IsExported() && !tested[spec.Name.Name] {
			t.Errorf("viewCases lacks %s", spec.Name.Name)
		}
		return true
	})
}
