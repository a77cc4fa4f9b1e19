/** Keeps the `age` of a broadcast up to date as it is passed on. PURE. */
import type * as Message from "./Message.ts"

/** The highest age, in milliseconds: about 37 hours. */
export const max = 2 ** 27 - 1
/** Shorter delays are not added, so that a broadcast that is forwarded promptly need not be encoded again. */
const precision = 20

export const of = (message: Message.Message | undefined): number => message?._tag === "Broadcast" ? message.age ?? 0 : 0

/** Returns the broadcast with a higher age, or the same object if the difference is negligible. */
export const raise = (message: Message.Broadcast, age: number): Message.Broadcast =>
  age < of(message) + precision ? message : { ...message, age: Math.min(max, Math.floor(age)) }
