/** The scenarios of `Watch.extended.test.ts`: `WatchMain.ts FOLDER SCENARIO [MINUTES]`. */
import * as assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Package from "../e2e/UpgradePackage.ts"
import { processOf, settingsOf, step } from "./Operator.ts"
import { versions } from "./releases/Images.ts"
import * as Watched from "./Watched.ts"

const [folder = "", scenario = "", minutes = "5"] = process.argv.slice(2)
await using stack = new AsyncDisposableStack()
const cluster = await Watched.start(folder, stack, scenario === "quiet" ? "" : " --linger 0s")
const { deploy, failures, iptables, metric, notifications, notified, refused, servers, shoal, visit, visitors } =
  cluster
const [m1, m2, m3] = servers

const assertServing = async (...names: ReadonlyArray<string>) => {
  for (const name of names) assert.deepEqual(await visit(name), [200, 200, 200], name)
}

const changes = async (): Promise<void> => {
  await shoal("volume move notes --to m3").catch((error) => assert.match(error.message, /already/))
  await step("undo a mistyped port", async () => {
    const untouched = await processOf(m2)
    await refused(
      "machine set --public-tls :433",
      /https:\/\/geo.example.com no longer answers on port 443[^]*--accept https/
    )
    assert.equal(await processOf(m2), untouched)
    await assertServing("shop")
  })
  await step("undo the removal of a grant that an app needs", async () => {
    await refused("machine unset grant=geo", /geo no longer starts[^]*was restored/)
    await assertServing("geo")
  })
  await step("roll back a release that breaks volumes, whose machine is not the canary", async () => {
    using _ = visitors("notes")
    const guard = /if\(!\(yield\*\s*[\w$]+\)\)(?=return yield\*\s*[\w$]+\(`\$\{[\w$]+\} must reach the cluster)/
    const cli = await Package.install(Path.join(folder, "broken"), versions.next, [[guard, "if(true)"]])
    await refused("machine upgrade --release-hold 1s", /was rolled back: on m3, notes no longer works/, { cli })
    assert.doesNotMatch(await shoal("members"), new RegExp(versions.next))
    await assertServing("notes")
  })
  await step("go on despite an earlier failure, and one that is accepted", async () => {
    for (const { run } of servers) await run("touch /srv/shop/broken")
    using _ = visitors("shop")
    await waitUntil("shop to fail", async () => (await failures()).some((text) => text.includes("calls to shop")))
    await shoal("machine unset grant=geo --accept geo")
    for (const server of servers) assert.deepEqual((await settingsOf(server))["grant"], ["shop=/srv/shop"])
  })
  await step("remove a machine whose data directory is a mount point", async () => {
    assert.match(await shoal("machine remove m3"), /old data.* is in \/var\/lib\/shoal\/removed-/)
    assert.equal(await m3.run("ls -d /etc/shoal /opt/shoal 2>/dev/null || :"), "")
  })
}

const outages = async (): Promise<void> => {
  await shoal("volume move notes --to m2").catch((error) => assert.match(error.message, /already/))
  assert.deepEqual(await failures(), [])
  using _ = visitors("shop")
  await step("report a failing app, a full disk and a firewall", async () => {
    const since = performance.now()
    for (const { run } of servers) await run("touch /srv/shop/broken")
    await m3.run("fallocate -l $(($(df --output=avail -B1 /var/lib/shoal | tail -1) - 9000000)) /var/lib/shoal/filler")
    iptables(m2, "-A INPUT -i eth0 -p tcp -m multiport --dports 80,443 -j DROP")
    await notified(
      [/FAILED calls: .* to shop failed/, /FAILED disk: m3: only 8 MiB.*filler/, /FAILED public: m2/],
      since
    )
    const { length } = await failures()
    await waitUntil("the metric to agree with doctor", () => servers.every((server) => metric(server) === length))
  })
  await step("report a stopped master, and nothing twice", async () => {
    const since = performance.now()
    await m1.run("systemctl stop shoal 'shoal*.socket'")
    await notified([/FAILED machines: m1 should be running/], since)
    assert.doesNotMatch(
      notifications.filter(({ at }) => at > since).map(({ text }) => text).join(),
      /calls|disk|public/
    )
  })
  await step("report the recoveries, once the webhook works again", async () => {
    const since = performance.now()
    cluster.hook.status = 503
    await m1.run("systemctl start shoal")
    for (const { run } of servers) await run("rm -f /srv/shop/broken /var/lib/shoal/filler")
    iptables(m2, "-F")
    await waitUntil(
      "the webhook's failure",
      async () => (await failures()).some((text) => /webhook.*status 503/.test(text))
    )
    cluster.hook.status = 200
    await notified(["calls", "disk", "public", "machines"].map((_) => new RegExp(`RECOVERED ${_}`)), since, 240_000)
    await waitUntil("the metric to clear", () => servers.every((server) => metric(server) === 0))
  })
  await step("find the failed requests after a restart", async () => {
    assert.match(await shoal("logs shop --status 5xx --since 1h"), / m1 error .* 500 /)
  })
  assert.ok(cluster.hook.beats > 3)
  for (const { run } of servers) assert.doesNotMatch(await run("journalctl -u shoal"), /(?:hook|beat)-secret/)
}

const upkeep = async (): Promise<void> => {
  await step("show why a node does not start on Debian 12", async () => {
    await m1.run("mkdir -p -m 755 /srv/closed/data; chmod 700 /srv/closed")
    await refused("machine add admin@10.0.0.1 --grant shop=/srv/closed/data", /m1 cannot run: --grant[^]*was restored/)
  })
  await step("scrape each machine as the Prometheus example does", async () => {
    await shoal("machine set --admin-domain admin.example.com")
    const token = (await cluster.attempt("token create prometheus --scope read --expires never")).stdout.trim()
    for (const { address } of servers) {
      const options = `-s --cacert ${folder}/cert.pem --resolve admin.example.com:443:${address} -H Host:${address}:443`
      const scrape = (...args: ReadonlyArray<string>) =>
        String(execFileSync("curl", [...options.split(" "), ...args, "https://admin.example.com/system/metrics"]))
      assert.match(scrape("-H", `Authorization: Bearer ${token}`), /^shoal_problems \d/m)
      assert.match(scrape(), /"reason":"forbidden"/)
    }
  })
  await step("patch Node.js", async () => {
    const name = `node-v${process.versions.node.split(".")[0]}.99.0-linux-${process.arch}`
    const pack =
      `mkdir -p $0/bin; cp $1 $0/bin/node; tar -c $0 | gzip -1 >$0.tar.gz; sha256sum $0.tar.gz >SHASUMS256.txt`
    execFileSync("sh", ["-ec", pack, name, process.execPath], { cwd: folder })
    await shoal(`machine upgrade --node-archive ${name}.tar.gz`)
    for (const { run } of servers) assert.match(await run("ls /opt/shoal/node"), /^v\d+\.99\.0\n$/)
    await assertServing("shop", "notes")
  })
  await step("find machines that would not survive a reboot", async () => {
    await m1.run("systemctl disable shoal")
    await m2.run("echo '{' >>/etc/shoal/node.json")
    await m3.run("mv /usr/bin/bwrap /root")
    const found = (await failures()).join("\n")
    for (const text of [/m1 .*not enabled/, /m2 .*node\.json/, /m3: .*bwrap/]) assert.match(found, text)
    await m2.run("sed -i '$d' /etc/shoal/node.json")
    await shoal("machine add admin@10.0.0.1")
    assert.equal(await m1.run("systemctl is-enabled shoal"), "enabled\n")
  })
}

const quiet = async (): Promise<void> => {
  using _ = visitors("shop", "notes")
  const end = performance.now() + Number(minutes) * 60_000
  const routine = [
    (round: number) => deploy("shop", `${round}`),
    () => m1.run("systemctl restart shoal"),
    (round: number) => deploy("notes", `${round}`),
    () => m2.reboot(),
    () => shoal("restart shop"),
    (round: number) => shoal(`machine set --request-log ${round % 2 === 0 ? "all" : "errors"}`),
    () => shoal("rollback shop"),
    () => m3.run("systemctl restart shoal"),
    () => shoal("doctor")
  ]
  for (let round = 0; performance.now() < end; round++) {
    const action = routine[round % routine.length] ?? assert.fail()
    await step(String(action).replace(/\s+/g, " ").slice(0, 70), async () => action(round))
    await sleep(20_000)
  }
  await sleep(90_000)
  console.log("          statuses:", Object.fromEntries(cluster.statuses), "heartbeats:", cluster.hook.beats)
  assert.deepEqual(notifications, [])
  assert.ok(cluster.hook.beats >= Number(minutes))
}

await ({ changes, outages, upkeep, quiet }[scenario] ?? assert.fail(`no scenario ${scenario}`))()
