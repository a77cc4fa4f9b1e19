// Receives the reports of jobs, scheduled runs and callbacks.
import assert from "node:assert/strict"
import { createServer } from "node:http"
import { text } from "node:stream/consumers"
import { ask, changes, none, until, url } from "./lib.mjs"

export const received = { "/job": [], "/scheduled": [], "/callback": [] }

createServer(async (request, response) => {
  const body = await text(request).catch(() => undefined)
  if (body === undefined) return
  const report = request.url === "/callback" ? { ...request.headers, body } : JSON.parse(body)
  received[request.url].push(report)
  response.end()
}).listen(9000, "127.0.0.1")

export const deliveries = (id) => received["/job"].filter(({ callId }) => callId === id)
const job = (id, n = 1) => ask(n, `GET /system/jobs/${id}`)
export const reaches = (id, state) => until(`job ${id} is ${state}`, async () => (await job(id)).state === state)

/** Not valid UTF-8, so that a lossy store would change it. */
const bodyOf = (kind) => `${kind} \xff\0`
const enqueue = async (n, name, kind, headers) => {
  const init = { method: "POST", body: Buffer.from(bodyOf(kind), "latin1"), headers: { "x-kind": kind, ...headers } }
  const response = await fetch(`${url(n)}/async-function/${name}/send?to=ada`, init)
  const answer = await response.text()
  assert.equal(response.status, 202, answer)
  return JSON.parse(answer).callId
}

/** Runs a stored job now if it has not run yet, and checks that the function receives the original request. */
export const finish = async (kind, id) => {
  await until(`the ${kind} job runs`, async () => deliveries(id).length > 0 || void await ask(1, `POST /system/jobs/${id}/retry`).then(() => reaches(id, "succeeded")))
  none(`the ${kind} job`, changes({ path: "/send?to=ada", kind, body: bodyOf(kind) }, deliveries(id)[0]))
  if (kind !== "delayed") return
  const callback = await until("the callback arrives", async () => received["/callback"].find((one) => one["x-call-id"] === id))
  none("the callback", changes({ "x-function-name": "mailer", "x-function-status": "200", body: "handled" }, callback))
}

/** Checks that the recorded jobs are unchanged, that their idempotency keys hold, and that they can still run. */
export const checkJobs = async (jobs) => {
  for (const [kind, { key, node, ...before }] of Object.entries(jobs)) {
    none(`the ${kind} job changed`, changes(before, await until(`the ${kind} job is found`, () => job(before.id))))
    // Their keys are free, so a new job would replace the stored one.
    if (kind === "dead" || kind === "cancelled") continue
    assert.equal(await enqueue(1, "mailer", kind, { "idempotency-key": key }), before.id, `the key of the ${kind} job is forgotten`)
  }
  received["/job"].length = 0
  for (const kind of ["dead", "retrying", "delayed", "cancelled"]) await finish(kind, jobs[kind].id)
  assert.equal(deliveries(jobs.succeeded.id).length, 0, "a finished job ran again")
}
