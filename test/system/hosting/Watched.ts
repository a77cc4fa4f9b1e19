/** Three machines with HTTPS, three apps, visitors and a webhook. See `Operator`. */
import * as assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import type { Checkup } from "../../../src/platform/api/Schemas.ts"
import * as Operator from "./Operator.ts"

const server = (setup: string, answer: string) => `const fs = require("fs"); ${setup}
  require("http").createServer((request, response) => { ${answer} }).listen(process.env.PORT)`

/** `shop` fails while a file exists, `geo` reads its grant as it starts, and `notes` has a volume. */
const apps = {
  shop: [
    server("", `response.writeHead(fs.existsSync("/srv/shop/broken") ? 500 : 200).end("shop")`),
    ""
  ],
  geo: [server(`const data = fs.readFileSync("/srv/geo/data")`, "response.end(data)"), " --health /"],
  notes: [server("", `fs.appendFileSync("data/notes", "x"); response.end("noted")`), " --volume data"]
} as const

export const start = async (folder: string, stack: AsyncDisposableStack, flags = "") => {
  const operator = await Operator.start(folder, stack)
  const { attempt, boot, shoal } = operator
  const servers = await Promise.all([boot(1), boot(2), boot(3)])
  const notifications: Array<{ readonly at: number; readonly text: string }> = []
  const hook = { status: 200, beats: 0 }
  Http.createServer(async (request, response) => {
    const body = await text(request)
    if (request.url === "/beat-secret") hook.beats++
    else if (hook.status === 200) {
      notifications.push({ at: performance.now(), text: JSON.parse(body).text })
      console.log(JSON.parse(body).text.replace(/^/gm, "          | "))
    }
    response.writeHead(hook.status).end()
  }).listen(9000, "10.0.0.254").unref()

  const feed = async (command: string, input: string): Promise<string> => {
    const running = attempt(command)
    running.child.stdin?.end(input)
    const { code, output } = await running
    assert.equal(code, 0, output)
    return output
  }

  const deploy = (name: keyof typeof apps, edition = ""): Promise<string> => {
    Fs.mkdirSync(Path.join(folder, name, "data"), { recursive: true })
    Fs.writeFileSync(Path.join(folder, name, "package.json"), `{"scripts":{"start":"node server.js"}}`)
    Fs.writeFileSync(Path.join(folder, name, "server.js"), `${apps[name][0]} // ${edition}`)
    return shoal(`deploy ${name} --startup-timeout 2m --domain ${name}.example.com${apps[name][1]}`)
  }

  await Operator.step("create the cluster", async () => {
    // The third machine's data directory is a small disk of its own.
    await servers[2].run("mkdir /var/lib/shoal; mount -t tmpfs -o size=700M,mode=700 disk /var/lib/shoal")
    for (const [at, { address, run }] of servers.entries()) {
      await run("mkdir -m 755 /srv/shop /srv/geo; echo Berlin >/srv/geo/data")
      await shoal(
        `machine add admin@${address}${at === 0 ? ` --grant shop=/srv/shop --grant geo=/srv/geo${flags}` : ""}`
      )
    }
    const subject = "-subj /CN=example.com -addext subjectAltName=DNS:*.example.com"
    const request =
      `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -keyout key.pem -out cert.pem ${subject}`
    execFileSync("openssl", request.split(" "), { cwd: folder, stdio: "ignore" })
    await shoal("cert add cert.pem key.pem")
    for (const name of ["shop", "geo", "notes"] as const) await deploy(name)
    await feed("alerts webhook", "http://10.0.0.254:9000/hook-secret\n")
    await feed("alerts heartbeat", "http://10.0.0.254:9000/beat-secret\n")
    await shoal("alerts test")
    assert.match(notifications.pop()?.text ?? "", /this is a test/)
  })

  const statuses = new Map<number, number>()
  /** Sends a request to each machine's HTTPS port, and returns the statuses. A failed connection has status 0. */
  const visit = (name: string): Promise<ReadonlyArray<number>> =>
    Promise.all(servers.map(async ({ address }) => {
      const options = { headers: { host: `${name}.example.com` }, agent: false, rejectUnauthorized: false }
      const status = await new Promise<number>((done) =>
        process.getBuiltinModule("node:https").get(
          `https://${address}`,
          { ...options, signal: AbortSignal.timeout(40_000) },
          (response) => done(response.resume().statusCode ?? 0)
        ).on("error", () => done(0))
      )
      statuses.set(status, (statuses.get(status) ?? 0) + 1)
      return status
    }))

  /** Visits each of `names` every second, until the result is disposed of. */
  const visitors = (...names: ReadonlyArray<string>): Disposable => {
    const timer = setInterval(() => names.forEach((name) => void visit(name)), 1000)
    return { [Symbol.dispose]: () => clearInterval(timer) }
  }

  /** Waits until every pattern has appeared in a notification after `since`. Returns the seconds until each did. */
  const notified = async (patterns: ReadonlyArray<RegExp>, since: number, withinMs = 120_000) => {
    const find = (pattern: RegExp) => notifications.find(({ at, text }) => at > since && pattern.test(text))
    while (!patterns.every(find) && performance.now() - since < withinMs) await sleep(250)
    return patterns.map((pattern) => {
      const seconds = Math.round(
        ((find(pattern) ?? assert.fail(`no notification matches ${pattern}`)).at - since) / 1000
      )
      console.log(`          ${seconds} s until ${pattern}`)
      return seconds
    })
  }

  const failures = async (): Promise<ReadonlyArray<string>> =>
    (JSON.parse((await attempt("doctor --json")).stdout) as Checkup).findings.filter(({ isWell }) => !isWell)
      .map(({ check, text }) => `${check}: ${text}`)

  /** Reads `shoal_problems` on a machine. */
  const metric = ({ name }: { readonly name: string }): number => {
    const page = execFileSync("ip", ["netns", "exec", name, "curl", "-sm5", "http://127.0.0.1:8080/metrics"])
    return Number(/^shoal_problems (\d+)/m.exec(String(page))?.[1])
  }

  const iptables = ({ name }: { readonly name: string }, rule: string) =>
    void execFileSync("ip", ["netns", "exec", name, "iptables", ...rule.split(" ")])

  const helpers = { deploy, feed, visit, visitors, notified, failures, metric, iptables }
  return { ...operator, ...helpers, servers, notifications, hook, statuses }
}
