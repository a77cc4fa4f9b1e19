/** Follows real faults on three nodes to a real webhook. The faults run side by side, because alerts take minutes.
 *
 * Rules that need time to pass without an alert are in `test/simulation/fleet/Alerts.long.test.ts`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest"
import type * as ActivitySchemas from "../../../src/platform/api/ActivitySchemas.ts"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import { Webhook } from "../../tools/Webhook.ts"
import { ended, LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

vi.setConfig({ maxConcurrency: 12 })

let cluster: LocalCluster
let webhook: Webhook

const run = (command: string, input?: string) =>
  shoal([...command.split(" "), "--server", cluster.node("n2").http], input === undefined ? {} : { input })

const succeed = async (command: string, input?: string): Promise<string> => {
  const { code, stderr, stdout } = await run(command, input)
  expect(code, stderr).toBe(0)
  return stdout
}

const deploy = async (service: string, code: string, fields: object = {}): Promise<void> => {
  const body = JSON.stringify({ service, bundle: btoa(code), ...fields })
  const response = await cluster.node("n2").call("/system/functions", { method: "POST", body })
  expect(response.status, response.body).toBe(200)
}

const deployProcess = async (name: string, command: string): Promise<void> => {
  const folder = Path.join(cluster.folder, `${name}-app`)
  Fs.mkdirSync(folder)
  Fs.writeFileSync(Path.join(folder, "Procfile"), `mail: ${command}\n`)
  await succeed(`deploy ${folder} --name ${name} --procfile`)
}

/** A switch that a function reads from the disk. */
const makeFault = (name: string) => {
  const file = Path.join(cluster.folder, `${name}.broken`)
  return {
    isBroken: `process.getBuiltinModule("node:fs").existsSync(${JSON.stringify(file)})`,
    set: (isBroken: boolean) => isBroken ? Fs.writeFileSync(file, "") : Fs.rmSync(file)
  }
}

/** Calls a function through each node in turn. A visitor leaves after `patienceMs`. */
const visit = (path: string, everyMs: number, patienceMs = (_turn: number) => 30_000): Disposable => {
  let turn = 0
  const timer = setInterval(() => {
    const { alive } = cluster
    const signal = AbortSignal.timeout(patienceMs(++turn))
    fetch(`${alive[turn % alive.length]?.http}/function/${path}`, { signal }).then((_) => _.text()).catch(() => {})
  }, everyMs)
  return { [Symbol.dispose]: () => clearInterval(timer) }
}

const activityOf = (name: string) =>
  cluster.node("n3").json<ActivitySchemas.History>(`/system/functions/${name}/activity`)

const harmless = ["canary", "blip", "parser", "poll", "events"]

const positive: unknown = expect.toSatisfy((count: number) => count > 0)

beforeAll(async () => {
  cluster = await LocalCluster.start(3, { env: { SHOAL_KEY: btoa("k".repeat(32)) } })
  Fs.chmodSync(cluster.folder, 0o755)
  webhook = await Webhook.start()
  await succeed("alerts webhook --format text", webhook.url())
  await succeed("alerts warnings")
})

afterAll(async () => {
  webhook.close()
  await cluster.stop()
})

describe("a fault", { concurrent: true }, () => {
  it("of functions that throw or hang is announced for each", async () => {
    using visitors = new DisposableStack()
    const prepare = (whenBroken: string) => async (name: string) => {
      const { isBroken, set } = makeFault(name)
      await deploy(name, `export default () => { if (${isBroken}) ${whenBroken}; return new Response("ok") }`)
      visitors.use(visit(name, 2000, () => 5000))
      return set
    }
    await Promise.all([
      webhook.followTwo("calls", "throws", prepare("throw new Error('broken')")),
      webhook.followTwo("calls", "hangs", prepare("return new Promise(() => {})"))
    ])
    expect(webhook.about("hangs1")[0]).toMatch(/got no response, and their callers left after up to 5\.\d s/)
  })

  it("of instances and background processes that crash is announced for each", async () => {
    using visitors = new DisposableStack()
    await Promise.all([
      webhook.followTwo("functions", "exits", async (name) => {
        const { isBroken, set } = makeFault(name)
        await deploy(name, `export default () => ${isBroken} ? process.exit(1) : new Response("ok")`)
        visitors.use(visit(name, 3000))
        return set
      }),
      webhook.followTwo("processes", "worker", async (name) => {
        const { set } = makeFault(name)
        await deployProcess(name, `while ! test -e ${cluster.folder}/${name}.broken; do sleep 1; done; exit 1`)
        return set
      })
    ])
  })

  it("of a background process that exits every 40 seconds is a warning", async () => {
    await deployProcess("flaky", "sleep 40; exit 1")
    await webhook.announced("^WARNING processes: n\\d: the background process mail of flaky keeps exiting")
    expect(await activityOf("flaky")).toMatchObject({
      health: "degraded",
      problems: [{ text: expect.stringContaining("keeps exiting") }]
    })
    await succeed("remove flaky")
    await webhook.announced("^RECOVERED processes, .* flaky")
  })

  it("of jobs and secrets is announced for each", async () => {
    await Promise.all([
      webhook.followTwo("jobs", "job", async (name) => {
        await deploy(name, "export default () => new Response('', { status: 500 })", {
          options: { jobs: { attempts: 1 } }
        })
        let id = ""
        return async (isBroken) =>
          isBroken
            ? id =
              JSON.parse((await cluster.node("n3").call(`/async-function/${name}`, { method: "POST" })).body).callId
            : succeed(`jobs cancel ${id}`)
      }),
      webhook.followTwo("secrets", "KEY", async (name) => {
        const set = (isBroken: boolean) =>
          succeed(`secret ${isBroken ? `remove ${name} --force` : `set ${name}`}`, "value-123456")
        await set(false)
        await deploy(`uses-${name.toLowerCase()}`, "export default () => new Response('ok')", {
          options: { secrets: { [name]: name } }
        })
        return set
      })
    ])
  })

  it("that slows a function down is a warning, and shows in its figures", async () => {
    const { isBroken, set } = makeFault("search")
    await deploy(
      "search",
      `export default () => new Promise((done) => setTimeout(done, ${isBroken} ? 25_000 : 0, new Response("ok")))`
    )
    // A start behind those of the other tests would use up the five seconds that these calls have to spare.
    await waitUntil("it is warm", async () => (await cluster.node("n2").call("/function/search")).status === 200)

    // Calls that nearly time out are slow even before the function's usual latency is known.
    set(true)
    using _ = visit("search", 1000)
    await webhook.announced(
      "^WARNING latency: calls to search take 2\\d\\.\\d s.* time out after 30\\.0 s"
    )
    const table = await succeed("functions --filter slow")
    expect(table).toMatch(
      /HEALTH +CALLS +ERRORS +ABANDONED +MEDIAN +P99 +START +QUEUE +EXEC +MEMORY\nsearch .* slow +\d+ +0 +0 .* \d+MiB\n$/
    )
    expect(await succeed("functions search")).toMatch(
      /calls to search take[^]*median +.*max 2\d(?:\.\d)?s[^]*LAST CALLS[^]*2\d(?:\.\d)?s +ok/
    )
    const { body } = await cluster.node("n1").call("/metrics")
    expect(body).toMatch(/^shoal_function_duration_seconds_total\{function="search",phase="execution"\} \d\d/m)
    expect(body).toMatch(/^shoal_function_calls_total\{function="search",outcome="ok"\} \d\d/m)
    set(false)
    await webhook.announced("^RECOVERED latency, was: calls to search")
  })

  it("of a scheduled command is a failure, unless a retry succeeds", async () => {
    const schedule = async (name: string, command: string): Promise<void> => {
      const folder = Path.join(cluster.folder, `${name}-app`)
      Fs.mkdirSync(folder)
      Fs.writeFileSync(Path.join(folder, "Procfile"), "idle: sleep 3600\n")
      const flags = ["--name", name, "--procfile", "--schedule", "* * * * *", "--schedule-command", command]
      expect(await shoal(["deploy", folder, ...flags, "--server", cluster.node("n2").http])).toMatchObject({ code: 0 })
    }
    const { set } = makeFault("export")
    set(true)
    await schedule("export", `test ! -e ${cluster.folder}/export.broken || exit 3`)
    await schedule("uneven", `rm ${cluster.folder}/tried || { touch ${cluster.folder}/tried; exit 1; }`)
    await webhook.announced(
      "^FAILED schedules: .* of export has not succeeded for .*reason: the command exited with code 3"
    )
    expect(await run("doctor")).toMatchObject({
      code: 1,
      stdout: expect.stringContaining("of export has not succeeded")
    })
    expect(await succeed("functions export")).toMatch(/OTHER WORK.*\nschedule \w{8} +0 +\d+ +-/)
    set(false)
    await succeed("schedules run export")
    await webhook.announced("^RECOVERED schedules, .* of export has not")
    expect(await activityOf("uneven")).toMatchObject({
      health: "ok",
      work: [{ failed: positive, succeeded: positive }]
    })
    expect(webhook.about("uneven")).toEqual([])
  })

  it("of a schedule that waits for a retry is a warning, unlike a run that is just long", async () => {
    const options = { schedules: [{ cron: "* * * * *" }] }
    const { isBroken, set } = makeFault("limited")
    set(true)
    await deploy(
      "limited",
      `export default () => new Response("", ${isBroken} ? { status: 429, headers: { "retry-after": "3600" } } : {})`,
      { options }
    )
    await deploy("lengthy", "export default () => new Promise((done) => setTimeout(done, 170_000, new Response('')))", {
      options,
      limits: { timeoutMs: 300_000 }
    })
    await webhook.announced(
      "^WARNING schedules: .* of limited is stuck behind a run .* in 5\\dm; reason: .* status 429"
    )
    const shown = await succeed("schedules show limited")
    expect(shown).toMatch(/^retry .* because the function responded with status 429/m)
    set(false)
    await succeed(`jobs retry ${/job (\S+)/.exec(shown)?.[1]}`)
    await webhook.announced("^RECOVERED schedules, .* of limited")
    expect(webhook.about("lengthy")).toEqual([])
    await succeed("stop lengthy")
  })

  it("of background tasks or response bodies is a warning", async () => {
    const { isBroken, set } = makeFault("upstream")
    const withTask = (ending: string) => `export default { fetch(request, env, context) {
      context.waitUntil((async () => { if (${isBroken}) throw new Error("mail is down") })()${ending})
      return new Response("", { status: 202 }) } }`
    const withBody = (source: string) => `export default () => new Response(new ReadableStream({ ${source} }))`
    set(true)
    await deploy("signup", withTask(""))
    await deploy("grouped", withTask(""), { options: { group: "team" } })
    await deploy("careful", withTask(".catch(console.error)"), { options: { group: "team" } })
    await deploy("report", withBody(`start(out) { out.enqueue("a"); if (!${isBroken}) out.close() }`))
    await deploy(
      "ticker",
      withBody(`pull: (out) => new Promise((done) => setTimeout(done, 500)).then(() => out.enqueue("a"))`)
    )
    using visitors = new DisposableStack()
    for (const path of ["signup", "grouped", "careful", "report/csv", "ticker"]) {
      visitors.use(visit(path, 3000, () => 5000))
    }
    for (const name of ["signup", "grouped"]) {
      await webhook.announced(`^WARNING tasks: .* waitUntil tasks of ${name} failed .*error: Error: mail is down$`)
    }
    await webhook.announced("^WARNING responses: .* of report stalled after their headers .*path: /csv$")
    expect(await activityOf("signup")).toMatchObject({
      health: "degraded",
      errors: 0,
      statuses: { "2xx": positive, "5xx": 0 }
    })
    set(false)
    await webhook.announced("^RECOVERED tasks, .* signup")
    await webhook.announced("^RECOVERED responses, .* report")
    expect([...webhook.about("careful"), ...webhook.about("ticker")]).toEqual([])
  })

  it("of a function's only start is a warning, unless the next start works", async () => {
    const call = async (path: string) => (await cluster.node("n2").call(`/function/${path}`, { method: "POST" })).status
    const failOnce = async (name: string): Promise<void> => {
      const { isBroken, set } = makeFault(name)
      await deploy(
        name,
        `if (${isBroken}) throw new Error("no database")
        export default (request) => request.url.includes("exit") ? process.exit(0) : new Response("ok")`
      )
      set(true)
      await call(`${name}?exit`)
      await waitUntil("a start fails", async () => await call(name) === 502)
      set(false)
    }
    await Promise.all([failOnce("rare"), failOnce("lucky")])
    await sleep(5000)
    await waitUntil("it starts", async () => await call("lucky") === 200)
    await webhook.announced("^WARNING functions: n\\d: rare failed to start, .*import-failed.*no database")
    expect(await call("rare")).toBe(200)
    await webhook.announced("^RECOVERED functions, .* rare")
    expect(webhook.about("lucky")).toEqual([])
  })

  it("of an alias names the alias and the cause, without secrets", async () => {
    await succeed("secret set HOOK", "open-sesame")
    await deploy("store", "export default () => new Response('ok')")
    await deploy("store", "export default () => { throw new TypeError(`bad key ${process.env.HOOK}`) }", {
      alias: "staging",
      options: { secrets: { HOOK: "HOOK" } }
    })
    using visitors = new DisposableStack()
    visitors.use(visit("store:staging/hooks/open-sesame/42?code=private", 2000))
    visitors.use(visit("store:staging/other", 9000))
    await webhook.announced("^FAILED calls: .* store failed")
    expect(webhook.about("store")).toEqual([
      expect.stringMatching(
        /\(the alias staging, version \w+\); reason: handler-error, path: \/hooks\/\S+\/\*, error: TypeError: bad key /
      )
    ])
    expect(webhook.lines.join()).not.toMatch(/sesame|private/)
    await succeed("remove store")
  })

  it("is not seen in an aborted rollout, a brief outage, bad requests, long polls or event streams", async () => {
    const database = makeFault("database")
    await deploy("canary", "export default () => new Response('ok')")
    await deploy(
      "blip",
      `if (${database.isBroken}) throw new Error("refused")
      export default (request) => request.url.includes("exit") ? process.exit(0) : new Response("ok")`
    )
    await deploy("parser", "export default async (request) => Response.json(await request.json())", {
      limits: { bodyBytes: 1024 }
    })
    await deploy("poll", "export default () => new Promise((done) => setTimeout(done, 12_000, new Response('none')))")
    await deploy(
      "events",
      `export default () => new Response(new ReadableStream({ start: (out) => out.enqueue(new Uint8Array(1)) }),
      { headers: { "content-type": "text/event-stream" } })`
    )
    using visitors = new DisposableStack()
    for (const name of ["canary", "blip"]) visitors.use(visit(name, 300))
    visitors.use(visit("poll", 1000, (turn) => turn % 10 === 1 ? 20_000 : 3000 + turn % 8 * 1000))
    visitors.use(visit("events", 1000, () => 8000))
    await deploy("canary", "export default () => process.exit(1)", { rollout: { shares: [50] } })
    database.set(true)
    for (const node of cluster.alive) await node.call("/function/blip?exit", { method: "POST" })
    await sleep(6000)
    database.set(false)
    const post = (body: string) => cluster.node("n1").call("/function/parser", { method: "POST", body }).catch(() => {})
    for (const body of [...Array(6).fill("{"), "{}"]) await post(body)
    for (let turn = 0; turn < 100; turn++) await post("x".repeat(2000))
    // The global `expect.poll` does not work in concurrent tests.
    await vi.waitUntil(async () => (await activityOf("poll")).abandoned > 100, { interval: 1000, timeout: 200_000 })
    expect(harmless.flatMap((name) => webhook.about(name))).toEqual([])
    expect((await run("doctor")).stdout).not.toMatch(/canary|blip|parser|poll|events/)
    expect(await activityOf("parser")).toMatchObject({ errors: 6 })
    expect(await activityOf("events")).toMatchObject({
      abandoned: 0,
      errors: 0,
      p50Ms: expect.toSatisfy((ms) => ms < 4000)
    })
  })
})

describe("alerts", () => {
  it("have not mentioned the harmless functions while the faults ran their course", () => {
    expect(harmless.flatMap((name) => webhook.about(name))).toEqual([])
  })

  it("stay quiet through deploys, a secret's rotation, a new node and a restart of every node", async () => {
    await succeed("alerts warnings --off")
    await waitUntil("no alert is open", async () => !/^(?:failing|warning) /m.test(await succeed("alerts")))
    webhook.lines.length = 0
    using _ = visit("uses-key1", 200)
    await succeed("secret set KEY1", "another-value")
    await succeed("update uses-key1 --env EDITION=2")
    await cluster.add("n4")
    for (const name of ["n1", "n3", "n2"]) {
      const node = cluster.node(name)
      node.kill("SIGTERM")
      await ended(node)
      await cluster.again(node)
      await cluster.settled(4)
    }
    // With no failure left, none can be announced later.
    await expect.poll(() => cluster.node("n2").json<Schemas.Checkup>("/system/doctor"), { interval: 1000 })
      .toSatisfy(({ findings }: Schemas.Checkup) => findings.every(({ isWell }) => isWell))
    expect(webhook.lines).toEqual([])
    const { lastCalls, partial } = await activityOf("job1")
    expect([lastCalls.map(({ result }) => result), partial]).toEqual([
      ["500"],
      expect.stringContaining("a node stopped")
    ])
  })

  it("notice a heartbeat URL whose check does not exist", async () => {
    await succeed("alerts heartbeat", webhook.url("/deleted"))
    expect(await run("alerts test")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("its check was deleted")
    })
  })
})
