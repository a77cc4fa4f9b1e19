/** Runs `examples/notes` through `Disruptions`. It fails if a session, an acknowledged note or a reminder is lost, if a
 * note is duplicated or shown to another user, or if a live list stops. */
import assert from "node:assert/strict"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import { json } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import * as NotesApp from "../../system/guides/NotesApp.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Disruptions from "./Disruptions.ts"
import { nodes, range } from "./Engines.ts"

export const defaults = { ...Disruptions.defaults, writers: 4 }

interface User {
  readonly email: string
  readonly cookie: string
  /** The text of each acknowledged note. */
  readonly texts: Array<string>
}

const api = "/function/notes/api"
/** A search returns at most 100 notes, so each batch of this many has a word of its own. */
const batchSize = 50

const users: Array<User> = []
/** Each reminder, as its address and its text. */
const reminders = { acknowledged: new Set<string>(), refused: new Set<string>(), delivered: new Set<string>() }

/** Refuses the first attempt of each reminder. */
const mailService = Http.createServer(async (request, response) => {
  const { text, to } = await json(request) as Record<"text" | "to", string>
  const mail = `${to} ${text}`
  const isRetry = reminders.refused.has(mail)
  reminders[isRetry ? "delivered" : "refused"].add(mail)
  response.writeHead(isRetry ? 204 : 503).end()
})

const send = (cookie: string, method: string, path: string, body?: object): Promise<Fleet.Reply> =>
  Disruptions.send(api + path, {
    method,
    body: body && JSON.stringify(body),
    headers: { cookie, host: "localhost", origin: "http://localhost", "content-type": "application/json" }
  })

const signUp = async (email: string): Promise<User> => {
  const { headers } = await send("", "POST", "/auth/sign-up/email", { email, name: email, password: "a long password" })
  return { email, cookie: headers["set-cookie"]?.map((line) => line.split(";")[0]).join("; ") ?? "", texts: [] }
}

const addNote = async ({ cookie, email, texts }: User): Promise<void> => {
  const id = crypto.randomUUID()
  const text = `batch${Math.floor(texts.length / batchSize)}x ${id}`
  await send(cookie, "PUT", `/notes/${id}`, { text })
  texts.push(text)
  if (texts.length % 5 !== 0) return

  await send(cookie, "POST", `/notes/${id}/reminders`, { at: new Date(Date.now() + 5000) })
  reminders.acknowledged.add(`${email} ${text}`)
}

const load = async (writers: number, signal: AbortSignal): Promise<void> => {
  await Promise.all(
    range(writers).map(async (index) => {
      const user = await signUp(`user${index}@example.com`)
      users.push(user)
      while (!signal.aborted) await addNote(user).then(() => sleep(500))
    })
  )
}

/** Requires that a page which is open on `node` hears of a new note. */
const checkLiveList = async (node: number, user: User): Promise<void> => {
  const options = { headers: { cookie: user.cookie }, signal: AbortSignal.timeout(60_000) }
  const request = Http.get(`${Fleet.urlOf(node)}${api}/changes`, options)
  const [response] = await once(request, "response") as [Http.IncomingMessage]
  assert.equal(response.statusCode, 200)

  await once(response, "data")
  await Promise.all([once(response, "data"), addNote(user)])
  request.destroy()
}

const check = async (): Promise<void> => {
  for (const node of nodes) await checkLiveList(node, users[node % users.length] ?? assert.fail("no user signed up"))

  for (const { cookie, texts } of users) {
    const found: Array<string> = []
    for (const batch of range(Math.ceil(texts.length / batchSize))) {
      const notes: Array<{ text: string }> = JSON.parse((await send(cookie, "GET", `/notes?q=batch${batch}x`)).body)
      found.push(...notes.map(({ text }) => text))
    }
    assert.deepEqual(found.toSorted(), texts.toSorted())
  }

  assert.ok(reminders.acknowledged.size > 0, "no reminder was set")
  await waitUntil("every reminder", () => reminders.delivered.size >= reminders.acknowledged.size, 360_000)
  assert.deepEqual(reminders.delivered, reminders.acknowledged)
  console.log(`${countNotes()} notes of ${users.length} users, ${reminders.delivered.size} reminders`)
}

const countNotes = (): number => users.reduce((sum, { texts }) => sum + texts.length, 0)

export const run = async ({ writers, ...options }: typeof defaults): Promise<void> => {
  await using server = mailService.listen(0, "127.0.0.1")
  await once(server, "listening")

  const install = (project: string): void => {
    NotesApp.addPackages(project)
    const file = `${project}/function.json`
    const env = { MAIL_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
    Fs.writeFileSync(file, JSON.stringify({ ...JSON.parse(Fs.readFileSync(file, "utf8")), env }))
  }
  await Disruptions.run({
    name: "notes",
    entry: "src/index.ts",
    secrets: { BETTER_AUTH_SECRET: crypto.randomUUID() },
    install,
    load: (signal) => load(writers, signal),
    progress: countNotes,
    check
  }, options)
}
