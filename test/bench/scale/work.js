/** The benchmark function. `/cpu/N` computes for N iterations, `/wait/MS` waits for a timer, and `/block/MS` blocks
 * its thread without using a core. `/block/MS/PID` blocks three times as long on that node, without isolation.
 * `/mixed/MS` waits for 10 ms before it blocks. */
import { pbkdf2Sync } from "node:crypto"

const cell = new Int32Array(new SharedArrayBuffer(4))

/** Native code, so that the cost does not depend on JIT compilation. */
export const compute = (iterations) => pbkdf2Sync("a", "b", iterations || 1, 32, "sha256")[0]

export default async (request) => {
  const [kind, amount, slowPid] = request.url.split("/").slice(3)
  if (kind === "cpu") return new Response(String(compute(Number(amount))))
  if (kind === "mixed") await new Promise((done) => setTimeout(done, 10))
  if (kind === "wait") await new Promise((done) => setTimeout(done, Number(amount)))
  else Atomics.wait(cell, 0, 0, amount * (Number(slowPid) === process.ppid ? 3 : 1))
  return new Response("done")
}
