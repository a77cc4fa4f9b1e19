/** Keeps Shoal's own use of experimental and deprecated features out of the members' logs. */
import process from "node:process"
import { assigned, describe, put } from "./Primordials.ts"

export const suppress = <A>(job: () => A): A => {
  const original = describe(process, "emitWarning")
  put(process, "emitWarning", assigned(() => {}))
  try {
    return job()
  } finally {
    put(process, "emitWarning", original)
  }
}
