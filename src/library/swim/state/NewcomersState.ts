/** A seed's progress in announcing the members that joined through it. Only `Newcomers` writes this state. PURE. */
import type * as Message from "../Message.ts"

/** The counts are since startup. Invariant: repeated <= announced <= admitted. */
export interface NewcomersState {
  /** Members that joined through this seed. */
  admitted: number
  /** Members that one batch has announced. */
  announced: number
  /** Members that a second batch has announced, in case the first was lost. */
  repeated: number
  /** When the last batch was sent. */
  sentAt: number
  /** Whether the next batch has a timer. Invariant: true exactly while repeated < admitted. */
  isScheduled: boolean
  /** The latest of the admitted members. `before` is how many had been admitted when we sent that member our table. */
  readonly recent: Array<{ readonly alive: Message.Alive; readonly before: number }>
}

export const make = (): NewcomersState => ({
  admitted: 0,
  announced: 0,
  repeated: 0,
  sentAt: -Infinity,
  isScheduled: false,
  recent: []
})
