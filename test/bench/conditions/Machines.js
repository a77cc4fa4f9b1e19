/** Scenarios for machines with little memory or disk space. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import {
  call,
  cluster,
  dataDir,
  deploy,
  diskMb,
  exec,
  kills,
  logOf,
  makeApp,
  memory,
  metrics,
  nodes,
  paced,
  perNode,
  processes,
  range,
  scratch,
  seconds,
  shoal,
  sleep,
  start,
  summary
} from "./Rig.js"

const breakdown = (n) =>
  Object.entries(
    Object.groupBy(processes(n), ({ command }) =>
      command[0].endsWith("bwrap")
        ? "bwrap"
        : Path.basename(
          command.find((word) => /\.[cm]?[jt]s$/.test(word)) ?? command[0]
        ))
  )
    .map(([name, all]) => `${name} x${all.length} ${Math.round(all.reduce((sum, { mb }) => sum + mb, 0))} MB`).join(
      ", "
    )

/** The memory of one node with 0, 1, 5 and 20 apps and then 20 handlers, and of the same apps run directly. */
export const footprint = async (options) => {
  // Private copies of Node.js keep other programs out of the proportional set size.
  for (const name of ["a", "b"]) Fs.cpSync(Fs.realpathSync(process.execPath), `${scratch}/${name}/bin/node`)
  await cluster({ ...options, node: `${scratch}/a/bin/node` }, 1)
  await sleep(20_000)
  console.log(`idle: ${memory(1)} (${breakdown(1)})`)
  const app = makeApp("app")
  for (const i of range(20)) {
    await deploy(`app${i}`, app, "--health", "/", "--idle", "30m")
    start(2, "direct", [`${scratch}/b/bin/node`, "server.js"], { cwd: app, env: { PORT: String(3000 + i) } })
    if (![1, 5, 20].includes(i + 1)) continue
    await sleep(3000)
    for (const j of range(i + 1)) {
      for (const _ of range(10)) await Promise.all([call(1, `app${j}`), call(2, "app", { port: 3000 + j })])
    }
    await sleep(20_000)
    console.log(`${i + 1} apps: ${memory(1)} (${breakdown(1)}); directly: ${memory(2)}`)
  }
  const handlers = range(20).map((i) => `${scratch}/handler${i}.mjs`)
  for (const path of handlers) Fs.writeFileSync(path, "export default () => new Response('ok')")
  await shoal(1, "deploy", ...handlers)
  await sleep(20_000)
  console.log(
    `and 20 handlers, ${(await metrics(1))("shoal_gateway_instances")} instances: ${memory(1)} (${breakdown(1)})`
  )
}

/** The memory that each background process costs beyond its own. */
export const background = async (options) => {
  Fs.cpSync(Fs.realpathSync(process.execPath), `${scratch}/bin/node`)
  await cluster({ ...options, node: `${scratch}/bin/node` }, 1)
  const app = makeApp("app")
  const overhead = async (count) => {
    const flags = ["--no-web", "--process", "nap=exec sleep 999", "--scale", `nap=${count}`]
    const { ok, text } = await shoal(1, "deploy", app, ...flags)
    if (!ok) throw new Error(text)
    while (processes(1).filter(({ command }) => command[0] === "sleep").length !== count) await sleep(500)
    await sleep(4000)
    console.log(`${count} processes: ${memory(1)} (${breakdown(1)})`)
    // The node's own heap varies with its garbage collections.
    return processes(1).filter(({ command }) => command[0] !== "sleep" && !command.includes("up"))
      .reduce((sum, { mb }) => sum + mb, 0)
  }
  const one = await overhead(1)
  console.log(`each further process: ${((await overhead(11) - one) / 10).toFixed(1)} MB`)
}

/** Whether `--min-instances 1` keeps small apps running. Set MEMORY_MB. */
export const minimum = async (options) => {
  await cluster(options)
  const [app, count] = [makeApp("app"), options.apps ?? 1]
  for (const i of range(count)) {
    const { text } = await shoal(
      1,
      "deploy",
      app,
      "--name",
      `app${i}`,
      "--health",
      "/",
      "--min-instances",
      "1",
      "--idle",
      "3s"
    )
    console.log(text.split("\n").filter((line) => /warn|room|minimum/i.test(line)).join("\n") || `app${i}: no warning`)
  }
  await sleep(12_000)
  console.log(`memory in use: ${nodes.map(memory).join(", ")}`)
  console.log(
    (await shoal(1, "doctor")).text.split("\n").filter((line) =>
      /^(failed|warn)/.test(line) && !line.includes("certificates")
    ).join("\n")
  )
  const running = (await perNode("shoal_gateway_instances")).reduce((a, b) => a + b)
  console.log(`${running} of ${count} reserved instances are running`)
  return running >= count
}

/** Runs three apps of `ballast` megabytes each. One gets `rate` calls per second, which wait `wait` milliseconds for a
 * database. Set MEMORY_MB. Passes if the kernel kills nothing, the other apps keep working, and the busy app's calls
 * succeed or are shed. With `direct=1`, the apps run without Shoal. */
export const burst = async (options) => {
  const { apps = 3, ballast = 150, rate = 50, s = 20, wait = 8000 } = options
  const app = makeApp("app")
  const children = options.direct ? {} : await cluster(options, options.nodes ?? 1)
  await Promise.all(
    range(apps).map(async (i) => {
      const env = { PORT: String(3000 + i), BALLAST_MB: String(ballast) }
      if (options.direct) start(1, "direct", [process.execPath, "server.js"], { cwd: app, env })
      else await deploy(`app${i}`, app, "--health", "/", "--env", `BALLAST_MB=${ballast}`)
    })
  )
  await sleep(options.direct ? 10_000 : 3000)
  const send = (i, path) => call(1, `app${i}`, { path, port: options.direct ? 3000 + i : 80, timeout: 40_000 })
  console.log(`before: ${memory(1)}`)
  const [busy, others] = await Promise.all([
    paced(rate, s * 1000, () => send(0, options.cpu ? `/?cpu=${options.cpu}` : `/?wait=${wait}`)),
    paced(4, s * 1000, (i) => send(1 + i % (apps - 1), "/")),
    paced(0.5, s * 1000, async (i) => console.log(`  ${2 * i} s: ${memory(1)}, ${kills()} killed`))
  ])
  console.log(`the busy app: ${summary(busy)}\nthe other apps: ${summary(others)}`)
  if (!options.direct) {
    console.log(`the node ${children[1].signalCode ? `died of ${children[1].signalCode}` : "survived"}`)
    console.log(
      logOf(1).split("\n").filter((line) => /WARN|ERROR/i.test(line)).slice(0, 6).map((line) => line.slice(0, 300))
        .join("\n")
    )
  }
  const count = (...statuses) => busy.filter(({ status }) => statuses.includes(status)).length
  const failed = busy.length - count(200, 429, 503)
  console.log(
    `${kills()} processes killed by the kernel; ${count(200)} of ${busy.length} calls served, ${failed} failed`
  )
  return kills() === 0 && failed === 0 && count(200) >= 150 && others.every(({ status }) => status === 200)
}

/** Visits `apps` apps in turn, one call each, on a node that has no room for all of them. Set MEMORY_MB. */
export const crowd = async (options) => {
  const { apps = 8, ballast = 100 } = options
  const app = makeApp("app")
  const children = await cluster(options, 1)
  for (const i of range(apps)) {
    const { ok, text } = await shoal(
      1,
      "deploy",
      app,
      "--name",
      `app${i}`,
      "--domain",
      `app${i}.test`,
      "--health",
      "/",
      "--env",
      `BALLAST_MB=${ballast}`
    )
    console.log(`app${i}: ${ok ? "deployed" : text}; ${memory(1)}, ${kills()} killed`)
  }
  console.log(summary(await paced(0.5, apps * 4000, (i) => call(1, `app${i % apps}`))))
  console.log(`the node ${children[1].signalCode ? `died of ${children[1].signalCode}` : "survived"}`)
  console.log(
    (await shoal(1, "doctor")).text.split("\n").filter((line) =>
      /^(failed|warn)/.test(line) && !line.includes("certificates")
    ).join("\n")
  )
  console.log(
    logOf(1).split("\n").filter((line) => /WARN|ERROR|evict/i.test(line)).slice(0, 4).map((line) => line.slice(0, 300))
      .join("\n")
  )
  console.log(`processes killed by the kernel: ${kills()}`)
  return kills() === 0
}

/** Deploys an app that is larger than the node, and one that keeps growing, beside an app that has visitors. Set
 * MEMORY_MB. Passes if both get an error that names the cause, and every visit succeeds. */
export const glutton = async (options) => {
  const app = makeApp("app")
  const children = await cluster(options, 1)
  await deploy("steady", app, "--health", "/", "--env", "BALLAST_MB=150")
  let isDone = false
  const visits = paced(10, 120_000, () => call(1, "steady", { path: "/?wait=300" }), () => isDone)
  const flags = ["--health", "/", "--memory", "2GiB", "--env"]
  const huge = await shoal(1, "deploy", app, "--name", "huge", ...flags, "BALLAST_MB=1200")
  console.log(huge.text)
  await deploy("leak", app, ...flags, `LEAK_MB=${options.leak ?? 100}`)
  const leak = await call(1, "leak", { path: "/?wait=25000" })
  console.log(`the growing app: ${leak.status} ${leak.text}`)
  isDone = true
  const [results, doctor] = [await visits, (await shoal(1, "doctor")).text]
  console.log(doctor.split("\n").filter((line) => /memory/.test(line)).join("\n"))
  console.log(logOf(1).split("\n").filter((line) => /WARN|ERROR/i.test(line) && /memory/.test(line)).join("\n"))
  console.log(`the steady app: ${summary(results)}; ${kills()} killed by the kernel`)
  return children[1].signalCode === null && results.every(({ status }) => status === 200) &&
    /not enough memory/.test(huge.text) && /ran out of memory/.test(doctor) && /out-of-memory/.test(leak.text)
}

/** The size of a node's data directory after each of 15 deploys that change one line. */
export const disk = async (options) => {
  await cluster(options, 1)
  const app = makeApp("app", { files: options.files ?? 2000, mb: options.mb ?? 200 })
  console.log(`the app: ${await diskMb(app)} MB`)
  for (const i of range(options.deploys ?? 15)) {
    Fs.appendFileSync(`${app}/server.js`, `// ${i}\n`)
    const { ms, ok, text } = await shoal(1, "deploy", app, "--domain", "app.test", "--health", "/")
    await sleep(5000)
    console.log(`deploy ${i + 1}: ${ok ? seconds(ms) : text}, ${await diskMb(dataDir(1))} MB`)
  }
  console.log((await exec(1, ["du", "-m", "-d2", "-t20M", "."], { cwd: dataDir(1) })).out)
  for (const minute of range(options.minutes ?? 0)) {
    await sleep(60_000)
    console.log(`after ${minute + 1} min: ${await diskMb(dataDir(1))} MB`)
  }
}
