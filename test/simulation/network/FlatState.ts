/** Presents the protocol's state as 0.9.0 laid it out, so that its state machine can run under today's simulator. */
import type * as Swim from "../../../src/library/swim/Swim.ts"

/** By today's record, the old name of each of its fields. */
const oldNames: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  standing: { isAnnounced: "announced", declaredDead: "declaredDead", rival: "rival", hasLostName: "conflicted" },
  followUps: { heal: "healed", earlyExchange: "settle", seedCheck: "checkSeeds" },
  probing: { running: "probes", current: "current", overdue: "judging", relays: "relays" },
  suspicions: { byRow: "suspicions", expired: "verdicts", lastTimer: "generation" },
  rollCalls: { leaders: "leaders", replicas: "replicas", unchecked: "unchecked", current: "rollCall" },
  spread: {
    isTickScheduled: "tickSet",
    isEagerScheduled: "eagerSet",
    eagerLeft: "eagerLeft",
    eagerRefillAt: "eagerRefill",
    recentTargets: "recentTargets",
    ageBytes: "ageBytes"
  },
  outgoing: { reply: "reply", answeredAt: "answered" },
  repairs: { isScheduled: "repairSet", answersLeft: "answersLeft", refillAt: "answersRefill" },
  direct: { outboxes: "outboxes", inboxes: "inboxes", nextSeq: "directNext", isScheduled: "directSet" },
  streams: { lastId: "stream", open: "streams" },
  joining: { seeds: "seeds", hasJoined: "joined", isAlone: "alone", isSynced: "synced", timer: "joinTimer" },
  newcomers: {
    admitted: "letIn",
    announced: "introduced",
    repeated: "introducedTwice",
    sentAt: "introducedAt",
    isScheduled: "introducing",
    recent: "newcomers"
  },
  recovery: {
    pushPullAt: "pushPullAt",
    pushPullTimer: "pushPullTimer",
    retries: "recoveryRound",
    retryTimer: "recoveryTimer",
    healedAt: "lastHeal",
    repairedAt: "lastRepair",
    changedAt: "changedAt",
    tableVersion: "changedTo"
  }
}

const alias = (view: object, name: string, record: object, field: string): void => {
  Object.defineProperty(view, name, {
    configurable: true,
    get: () => Reflect.get(record, field),
    set: (value) => Reflect.set(record, field, value)
  })
}

const views = new WeakMap<Swim.Swim, Swim.Swim>()

export const of = (swim: Swim.Swim): Swim.Swim => {
  const known = views.get(swim)
  if (known !== undefined) return known

  const view = { ...swim, contacted: 0, withheld: new Map() }
  for (const field of Object.keys(swim)) alias(view, field, swim, field)
  alias(view, "judgeSet", swim, "isJudgeScheduled")
  for (const [record, fields] of Object.entries(oldNames)) {
    for (const [field, name] of Object.entries(fields)) alias(view, name, Reflect.get(swim, record), field)
  }

  views.set(swim, view)
  return view
}
