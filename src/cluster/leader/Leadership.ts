/** Who leads, as one member knows it, and why no member does.
 *
 * PURE. Boundary: values only; `Candidate` and `Ballot` decide. */
import * as Schema from "effect/Schema"
import { type MemberId, MemberIdSchema } from "../../swim/Member.ts"

/** This member's time as leader. */
export interface Term {
  /** Every later term of any member has a higher one, and no two terms have the same: send it along with each write, and let the
   * store refuse a number below the highest it has seen. Below 2^53. */
  readonly fence: number
}

/** The cluster has no place for another election: gossip carries 32 values in all. Fault: the caller. State: no member leads this
 * election. Retry: continues; use fewer names, or `voters`, which need none of these places. */
export class TooManyElections extends Schema.TaggedError<TooManyElections>()("TooManyElections", {
  election: Schema.String
}) {
  override get message(): string {
    return `no member can lead "${this.election}": gossip carries 32 values in all, and names stay used until the whole cluster stops; `
      + "run more work under one name, or elect by voters"
  }
}

/** Fewer than a majority of the voters answer. Fault: the voters or the network. State: no member of this side leads. Retry:
 * continues by itself. */
export class NoMajority extends Schema.TaggedError<NoMajority>()("NoMajority", {
  election: Schema.String,
  needed: Schema.Finite,
  answered: Schema.Array(MemberIdSchema),
  /** Voters that do not answer: `absent` is no living member as far as this one knows, `silent` is one. */
  missing: Schema.Array(Schema.Struct({ voter: MemberIdSchema, reason: Schema.Literals(["absent", "silent"]) }))
}) {
  override get message(): string {
    const all = this.answered.length + this.missing.length
    const missing = this.missing.map(({ reason, voter }) => `"${voter}" (${causes[reason]})`).join(", ")
    return `no member can lead "${this.election}": ${this.needed} of ${all} voters must answer, ${this.answered.length} `
      + `${this.answered.length === 1 ? "does" : "do"}; missing: ${missing}. Start a missing voter again under its name`
  }
}

const causes = { absent: "not running, or cut off", silent: "runs without these voters, or is overloaded" } as const

/** A voter was started with another list of voters, so that two majorities could exist. Fault: configuration. State: no member
 * with this list leads. Retry: after all members have the same list. */
export class OtherVoters extends Schema.TaggedError<OtherVoters>()("OtherVoters", {
  election: Schema.String,
  voter: MemberIdSchema
}) {
  override get message(): string {
    return `no member can lead "${this.election}": the voter "${this.voter}" has another list of voters or another lease; `
      + "stop all members, then start them with the same settings"
  }
}

/** An older living member has this member's name, so this one neither leads nor votes. Fault: configuration. State: the other
 * member is not disturbed. Retry: after a start under another name. */
export class NameInUse extends Schema.TaggedError<NameInUse>()("NameInUse", {
  name: Schema.String,
  address: Schema.String
}) {
  override get message(): string {
    return `this member neither leads nor votes: a living member at ${this.address} has its name "${this.name}"; `
      + `end one of the two, or start this one under another name (${this._tag})`
  }
}

/** Why no member can lead. */
export type Vacancy = TooManyElections | NoMajority | OtherVoters | NameInUse

/** An election as one member knows it. */
export interface Leadership {
  /** The leader, or the member that is about to lead; undefined while none is known. */
  readonly leader: MemberId | undefined
  /** Set while this member leads. */
  readonly term: Term | undefined
  /** Set while no member can lead until something is changed. */
  readonly vacancy: Vacancy | undefined
}

export const none: Leadership = { leader: undefined, term: undefined, vacancy: undefined }

export const equals = (a: Leadership, b: Leadership): boolean =>
  a.leader === b.leader && a.term?.fence === b.term?.fence && a.vacancy?.message === b.vacancy?.message
