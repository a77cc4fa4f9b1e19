/** The benchmark function. `/cpu/N` computes for N iterations, `/wait/MS` waits for a timer, and `/block/MS` blocks
 * its thread without using a core. `/block/MS/PORT` blocks three times as long on the node with that HTTP port.
 * `/mixed/MS` waits for 10 ms before it blocks. */
const cell = new Int32Array(new SharedArrayBuffer(4))

export const compute = (iterations) => {
  let state = 1
  for (let i = 0; i < iterations; i++) state = Math.imul(state ^ (state >>> 15), 0x2c1b3c6d) + i | 0
  return state
}

export default async (request) => {
  const [kind, amount, slowPort] = request.url.split("/").slice(3)
  if (kind === "cpu") return new Response(String(compute(Number(amount))))
  if (kind === "mixed") await new Promise((done) => setTimeout(done, 10))
  if (kind === "wait") await new Promise((done) => setTimeout(done, Number(amount)))
  else Atomics.wait(cell, 0, 0, amount * (slowPort && process.env.SHOAL_SERVER.endsWith(`:${slowPort}`) ? 3 : 1))
  return new Response("done")
}
