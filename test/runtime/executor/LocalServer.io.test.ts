import { expect, it, onTestFinished } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import { evaluate, evaluator, makeFixture, modes } from "./group/Members.ts"

const open = makeFixture()

const listen = async (name: string): Promise<string> => {
  const server = Http.createServer((_, response) => response.setHeader("connection", "close").end(name))
  await once(server.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => void server.close())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

const code = `const ask = () => fetch(process.env.SHOAL_SERVER).then((response) => response.text())
  const atLoad = await ask()
  ${evaluator}`

it.each(modes)("switches running and later instances to the local listener, %s isolation", async (mode) => {
  const { pool, start } = await open(mode)
  const env = { SHOAL_SERVER: await listen("http"), SHOAL_LOCAL_SERVER: await listen("local") }
  const startBoth = (group: string) => Promise.all([{}, { group }].map((options) => start(code, { env, options })))

  const running = await startBoth("running")
  await Promise.all(pool.useLocalListener())
  const later = await startBoth("later")

  const seen = [...running, ...later].map((each) => evaluate(each, "ask().then((now) => atLoad + ' ' + now)"))
  expect(await Promise.all(seen)).toEqual(["http local", "http local", "local local", "local local"])
})
