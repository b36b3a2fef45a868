package game

import "gamed/internal/entity/part"

// The raw API, until all games are typed.
type (
	Address     = part.Address
	Answer      = part.Answer
	Answered    = part.Answered
	Class       = part.Class
	Cluster     = part.Cluster
	Collected   = part.Collected
	Context     = part.Context
	Deliverer   = part.Deliverer
	Delivery    = part.Delivery
	Down        = part.Down
	DownReason  = part.DownReason
	Downed      = part.Downed
	Dropper     = part.Dropper
	Effect      = part.Effect
	EffectKind  = part.EffectKind
	Entries     = part.Entries
	Entry       = part.Entry
	Expirer     = part.Expirer
	Fields      = part.Fields
	Frame       = part.Frame
	Game        = part.Game
	Groups      = part.Groups
	Leaver      = part.Leaver
	Map         = part.Map
	Memory      = part.Memory
	Message     = part.Message
	Noticed     = part.Noticed
	Option      = part.Option
	Outcome     = part.Outcome
	Payload     = part.Payload
	Player      = part.Player
	Replayer    = part.Replayer
	ReplyTo     = part.ReplyTo
	Resumer     = part.Resumer
	Reteller    = part.Reteller
	Room        = part.Room
	Roster      = part.Roster
	SharedValue = part.SharedValue
	Shares      = part.Shares
	StateReader = part.StateReader
	Stateless   = part.Stateless
	Stater      = part.Stater
	Tallies     = part.Tallies
	Tally       = part.Tally
	Task        = part.Task
	Tasks       = part.Tasks
	Ticker      = part.Ticker
	Timed       = part.Timed
	Word        = part.Word
)

// The raw API, until all games are typed.
const (
	AnyRole             = part.AnyRole
	CallTimeout         = part.CallTimeout
	ClassDroppable      = part.ClassDroppable
	ClassKept           = part.ClassKept
	ClassLatest         = part.ClassLatest
	DownBusy            = part.DownBusy
	DownClosed          = part.DownClosed
	DownCrashed         = part.DownCrashed
	DownEnded           = part.DownEnded
	DownNoConnection    = part.DownNoConnection
	DownNoProc          = part.DownNoProc
	DownQuarantined     = part.DownQuarantined
	EffectAnnounce      = part.EffectAnnounce
	EffectAnswer        = part.EffectAnswer
	EffectBroadcast     = part.EffectBroadcast
	EffectCall          = part.EffectCall
	EffectCancel        = part.EffectCancel
	EffectCast          = part.EffectCast
	EffectClose         = part.EffectClose
	EffectCollect       = part.EffectCollect
	EffectDeliver       = part.EffectDeliver
	EffectDemonitor     = part.EffectDemonitor
	EffectEvery         = part.EffectEvery
	EffectExpire        = part.EffectExpire
	EffectGo            = part.EffectGo
	EffectGroup         = part.EffectGroup
	EffectJoined        = part.EffectJoined
	EffectLeft          = part.EffectLeft
	EffectMonitor       = part.EffectMonitor
	EffectMonitorWorker = part.EffectMonitorWorker
	EffectNotify        = part.EffectNotify
	EffectPush          = part.EffectPush
	EffectShare         = part.EffectShare
	EffectStop          = part.EffectStop
	EffectTimer         = part.EffectTimer
	InviteEvent         = part.InviteEvent
	MaxDeliveries       = part.MaxDeliveries
	MaxDelivery         = part.MaxDelivery
	MaxEntryBytes       = part.MaxEntryBytes
	MaxLatestKey        = part.MaxLatestKey
	MaxMonitors         = part.MaxMonitors
	MaxTaskArg          = part.MaxTaskArg
	MinTick             = part.MinTick
	TallyNames          = part.TallyNames
	TallySlots          = part.TallySlots
)

// The raw API, until all games are typed.
var (
	Droppable   = part.Droppable
	Encode      = part.Encode
	Except      = part.Except
	Latest      = part.Latest
	NewMap      = part.NewMap
	ReadState   = part.ReadState
	To          = part.To
	EmptyMap    = part.EmptyMap
	ErrMonitors = part.ErrMonitors
	ErrNoTask   = part.ErrNoTask
	ErrState    = part.ErrState
	ErrTaskArg  = part.ErrTaskArg
	ErrTasks    = part.ErrTasks
)
