/** Replies and their rate limit. Only `Outgoing` writes this state. PURE. */
import type * as Message from "../Message.ts"

export interface OutgoingState {
  /** The reply to the packet that is being processed. */
  readonly reply: Array<Message.Message>
  /** When each address last got an unsolicited response, oldest first. */
  readonly answeredAt: Map<string, number>
}

export const make = (): OutgoingState => ({ reply: [], answeredAt: new Map() })
