/** The state of an election, and the errors that explain why it has no leader. PURE. */
import * as Schema from "effect/Schema"
import { type MemberId, MemberIdSchema } from "../../swim/Member.ts"

/** A period during which this member is the leader. */
export interface Term {
  /** A unique fencing token below 2^53 that increases with every term. Send it with each write, and have the store
   * reject tokens below the highest it has seen. */
  readonly fence: number
}

/** All 32 gossip items are in use, so this election has no leader. The election retries automatically. Use fewer
 * election names, or switch to `layerVoters`. */
export class TooManyElections extends Schema.TaggedError<TooManyElections>()("TooManyElections", {
  election: Schema.String
}) {
  override get message(): string {
    return `cannot elect a leader for "${this.election}": each election needs a gossip slot, and all 32 are in use until the whole cluster stops; `
      + "use fewer election names, or use Leader.layerVoters"
  }
}

/** A majority of voters is unreachable, so no member on this side of the partition can lead. The election retries
 * automatically. With any election strategy, a member that has not reached the cluster yet also reports this. */
export class NoMajority extends Schema.TaggedError<NoMajority>()("NoMajority", {
  election: Schema.String,
  needed: Schema.Finite,
  answered: Schema.Array(MemberIdSchema),
  /** The voters that did not respond. `reason` is `silent` if the voter is a live member, and `absent` otherwise. */
  missing: Schema.Array(Schema.Struct({ voter: MemberIdSchema, reason: Schema.Literals(["absent", "silent"]) })),
  /** Set if this member is still waiting for its first contact with the cluster. */
  isJoining: Schema.optionalKey(Schema.Boolean),
  /** Set unless the voters are a fixed list. More voters than `needed` may then have to respond. */
  followsMembership: Schema.optionalKey(Schema.Boolean),
  /** The addresses of the silent seeds, if there are too many of them to start a new cluster. */
  seeds: Schema.optionalKey(Schema.Array(Schema.String))
}) {
  override get message(): string {
    if (this.isJoining === true) {
      return `cannot elect a leader for "${this.election}": this member has not reached any other member yet; `
        + "start one of its seeds, or check its `join` addresses, label and key"
    }
    if (this.seeds !== undefined) {
      return `cannot elect a leader for "${this.election}": it ${describeSeeds(this.seeds)}; `
        + "start or reconnect them, or remove those that are gone for good from `join`"
    }
    if (this.followsMembership === true) {
      return `cannot elect a leader for "${this.election}": it ${describeWait(this.missing.map(({ voter }) => voter))}`
    }
    const all = this.answered.length + this.missing.length
    const missing = this.missing.map(({ reason, voter }) => `"${voter}" (${causes[reason]})`).join(", ")
    return `cannot elect a leader for "${this.election}": ${this.needed} of ${all} voters must respond, but ${this.answered.length} `
      + `responded; missing: ${missing}. Restart a missing voter with the same name`
  }
}

/** Completes a sentence about a lease that follows the membership. */
export const describeWait = (missing: ReadonlyArray<string>): string =>
  `is waiting for ${missing.join(", ") || "its voters"}, which may be running behind a network failure; ` +
  "reconnect or restart them, or call `Membership.forget` for those that are gone for good"

/** Completes a sentence about a lease that cannot be founded. */
export const describeSeeds = (seeds: ReadonlyArray<string>): string =>
  `is waiting for the seeds ${seeds.join(", ")}, which may belong to an earlier cluster behind a network failure`

const causes = { absent: "stopped or unreachable", silent: "not configured as a voter, or overloaded" } as const

/** A voter's settings differ from this member's, so two members could each win a majority. A member that detects the
 * mismatch cannot lead until the settings match. */
export class OtherVoters extends Schema.TaggedError<OtherVoters>()("OtherVoters", {
  election: Schema.String,
  voter: MemberIdSchema
}) {
  override get message(): string {
    return `cannot elect a leader for "${this.election}": the voter "${this.voter}" uses a different voter list or lease; `
      + "stop all members, then start them with the same settings"
  }
}

/** An older live member has the same name, so this one cannot lead or vote. Restart it with a different name. */
export class NameInUse extends Schema.TaggedError<NameInUse>()("NameInUse", {
  name: Schema.String,
  address: Schema.String
}) {
  override get message(): string {
    return `this member cannot lead or vote: a live member at ${this.address} already uses the name "${this.name}"; `
      + `stop one of them, or restart this one with a different name (${this._tag})`
  }
}

/** Why no member can lead. */
export type Vacancy = TooManyElections | NoMajority | OtherVoters | NameInUse

/** One member's view of an election. */
export interface Leadership {
  /** The leader, or the member that is about to lead; undefined while none is known. */
  readonly leader: MemberId | undefined
  /** Set while this member leads. */
  readonly term: Term | undefined
  /** Set while a problem prevents any member from leading. */
  readonly vacancy: Vacancy | undefined
}

export const none: Leadership = { leader: undefined, term: undefined, vacancy: undefined }

export const isolated = (election: string): Leadership => ({
  ...none,
  vacancy: new NoMajority({ election, needed: 1, answered: [], missing: [], isJoining: true })
})

export const equals = (a: Leadership, b: Leadership): boolean =>
  a.leader === b.leader && a.term?.fence === b.term?.fence && a.vacancy?.message === b.vacancy?.message
