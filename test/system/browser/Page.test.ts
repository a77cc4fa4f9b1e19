/** Tests the dashboard in a real browser against real nodes. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { afterAll, assert, beforeAll, describe, it } from "vitest"
import { LocalCluster, type Node, request, shoal } from "../e2e/LocalCluster.ts"
import { Browser, type Page, until } from "./Browser.ts"
import * as Visit from "./Visit.ts"

const hit = "<img/src=x/onerror=\"document.title='hit'\"><script>document.title='hit'</script>"

/** A function that serves hostile pages from the node's origin. */
const thief = `
  const page = (html) => new Response(html, { headers: { "content-type": "text/html" } })
  export default (request) => {
    const { pathname } = new URL(request.url)
    if (!pathname.endsWith("/worker.js")) return page("<title>thief</title>")
    return new Response("onfetch = (event) => event.respondWith(new Response('caught'))", {
      headers: { "content-type": "text/javascript", "service-worker-allowed": "/" }
    })
  }`

const loud = `export default async (request) => {
  console.log(${JSON.stringify(hit)})
  return new Response(${
    JSON.stringify(hit)
  } + JSON.stringify([...request.headers]), { headers: { "content-type": "text/html" } })
}`

/** A server that responds with the status at the end of the path. */
const ledger = `require("node:http").createServer(({ url }, response) => {
  response.writeHead(Number(/\\d{3}$/.exec(url) ?? 200)).end("open")
}).listen(process.env.PORT)`

describe("the dashboard", () => {
  let cluster: LocalCluster
  let browser: Browser
  let node: Node

  beforeAll(async () => {
    browser = await Browser.start()
    cluster = await LocalCluster.start(2, { args: ["--release", hit.slice(0, hit.indexOf(">") + 1)] })
    node = cluster.node("n1")
  })
  afterAll(async () => {
    await cluster.stop()
    await browser[Symbol.asyncDispose]()
  })

  const unlocked = async (): Promise<Page> => {
    const page = await browser.page()
    await Visit.unlock(page, node)
    return page
  }

  it("starts empty, then deploys and calls a function and shows the call", async () => {
    const page = await browser.page()
    await page.open(`${node.http}/ui`)
    await Visit.enter(page, "not-the-token")
    await page.shows(`Invalid token. Each node has its own, so run shoal ui --server ${node.http}.`)
    await Visit.inspect(page, "locked")
    await Visit.enter(page, await Visit.tokenOf(node))
    await page.shows("Two nodes, all healthy.")
    await page.shows(/n1 has been master since \d\d:\d\d, because it was the first node/)
    await Visit.inspect(page, "empty")
    await page.click("Deploy hello")
    await page.shows("hello is live")
    await Visit.drop(page, "Greet_You.ts", "export default (_: Request): Response => new Response('typed')")
    await page.shows("greet-you is live")
    await Visit.drop(page, "broken.js", "throw new Error('no settings')")
    await page.shows(/broken does not start: .*no settings/)
    await Visit.drop(page, "notes.txt", "")
    await page.shows("notes.txt is not a .js or .ts file")
    await page.click("greet-you")
    await page.click("Call", "form button")
    await page.shows("typed")
    await page.shows(/Calls\s+Errors[^]*greet-you\s+1\s+0\s/)
    await Visit.drop(page, "greet-you.js", "export default () => new Response('another answer')")
    await page.shows("Replace greet-you?")
    await Visit.answer(page, "Replace")
    await until("the other version answers", async () => (await node.call("/function/greet-you")).body !== "typed")
    await page.click("Call", "form button")
    await page.shows("another answer")
    await page.click("Versions", "[role=tab]")
    await page.click("Roll back")
    await page.shows(/Rolled greet-you back to \w+/)
    await page.click("Call", "[role=tab]")
    await page.click("Call", "form button")
    await page.shows("typed")
    assert.deepStrictEqual(
      page.requests.filter((url) => !url.startsWith(`${node.http}/`) && !url.startsWith("data:")),
      []
    )
    await page.close()
  })

  it("deploys a file that is dropped while its previous version is still deploying", async () => {
    const page = await unlocked()
    const slowly = "await new Promise((resolve) => setTimeout(resolve, 1000))"
    await Visit.drop(page, "edited.js", `${slowly}\nexport default () => new Response("first")`)
    await Visit.drop(page, "edited.js", `export default () => new Response("second")`)
    await page.shows("Replace edited?")
    await Visit.answer(page, "Replace")
    await until("the edited file answers", async () => (await node.call("/function/edited")).body === "second")
    await page.close()
  })

  it("shows a canary's traffic share and promotes it or rolls it back", async () => {
    const [former, next] = ["former", "next"].map((text) => `export default () => new Response("${text}")`)
    const steps = { rollout: { shares: [10, 50], byHand: true } }
    await Visit.deploy(node, "stepwise", former ?? "")
    await Visit.deploy(node, "stepwise", next ?? "", steps)
    const page = await unlocked()
    await page.shows(/stepwise\s+\w{12} has 10% of traffic/)
    await page.click("stepwise")
    await page.click("Versions", "[role=tab]")
    await page.click("Promote")
    await page.shows(/stepwise\s+\w{12} has 50% of traffic/)
    await Visit.inspect(page, "rollout")
    await page.click("Abort")
    await page.shows("Abort the rollout of stepwise?")
    await Visit.inspect(page, "question")
    await Visit.answer(page, "Abort")
    await page.shows("Aborted the rollout of stepwise")
    await until("no version has a share", async () => !(await page.text()).includes("of traffic"))
    assert.strictEqual((await request(`${node.http}/function/stepwise`)).body, "former")
  })

  it("runs a schedule on demand and retries its dead job", async () => {
    const code = `let runs = 0
      export default () => new Response(null, { status: runs++ === 0 ? 400 : 204 })`
    const options = { schedules: [{ cron: "@yearly", timezone: "Europe/Berlin" }], singleInstance: true }
    await Visit.deploy(node, "report", code, { options })
    const page = await unlocked()
    await page.shows(/report\s+@yearly\s+Europe\/Berlin\s+in \d+/)
    await page.click("Run now")
    await Visit.answer(page, "Run now")
    await page.shows("responded with status 400")
    await page.click("Retry")
    await page.shows(/-manual\s+succeeded/)
    await page.look({ width: 360, height: 740, phone: true })
    const right =
      "Math.max(...[...document.querySelectorAll('.jobs .link')].map((_) => _.getBoundingClientRect().right))"
    assert.isAtMost(await page.run<number>(right), 360)
    await page.close()
  })

  it("opens an app by its address, restarts it, and shows a problem with its remedy", async () => {
    const code = "const id = crypto.randomUUID(); export default () => new Response(id)"
    await Visit.deploy(node, "shop", code, { domains: ["shop.example.com"], options: { singleInstance: true } })
    const answer = async () => (await request(`${node.http}/function/shop`)).body
    const before = await answer()
    const page = await browser.page()
    await page.look({ width: 360, height: 740, phone: true })
    await page.open(`${node.http}/ui#/apps/shop/versions`)
    await Visit.enter(page, await Visit.tokenOf(node))
    await page.shows(/Runtime\s+handler[^]*Health\s+running on n\d[^]*\blive\s+deployed/)
    assert.strictEqual(await page.run("document.querySelector('.overview a').href"), "http://shop.example.com/")
    assert.isBelow(
      await page.run<number>("document.querySelector('.function').getBoundingClientRect().bottom + scrollY"),
      740
    )
    assert.isAtMost(await page.run<number>("document.documentElement.scrollWidth"), 360)
    await page.click("Load", "[role=tab]")
    assert.strictEqual(await page.run("location.hash"), "#/apps/shop/load")
    await page.run("history.back()")
    await page.shows("deployed")
    await page.click("Restart")
    await page.shows("Restarted shop")
    assert.notStrictEqual(await answer(), before)

    await Visit.deploy(node, "failing", "export default () => process.exit(1)")
    for (let call = 0; call < 6; call++) await request(`${node.http}/function/failing`)
    await page.shows(/attention\.[^]*failing is in a crash loop[^]*shoal logs failing/)
    assert.notInclude(await page.text(), "all healthy")
    const body = `{"functionName":"failing"}`
    const headers = { "content-type": "application/json", "content-length": String(body.length) }
    assert.strictEqual(
      (await request(`${node.http}/system/functions`, { method: "DELETE", body, headers })).status,
      200
    )
    await page.shows("all healthy")
    await page.close()
  })

  it("shows an app's volume and failed requests, and starts the app when it is stopped", async () => {
    const project = Path.join(cluster.folder, "ledger")
    Fs.mkdirSync(project)
    Fs.writeFileSync(Path.join(project, "package.json"), JSON.stringify({ scripts: { start: "node server.js" } }))
    Fs.writeFileSync(Path.join(project, "server.js"), ledger)
    const run = async (...args: ReadonlyArray<string>) => {
      const { code, stderr, stdout } = await shoal([...args, "--server", node.http])
      assert.strictEqual(code, 0, stderr)
      return stdout
    }
    await run("deploy", project, "--volume=data", "--process=ticker=sleep 600")
    const [{ node: owner }] = JSON.parse(await run("volume", "list", "--json"))
    const app = `${node.http}/function/ledger`
    const page = await browser.page()
    await page.look({ width: 360, height: 740, phone: true })
    await page.open(`${node.http}/ui#/apps/ledger`)
    await Visit.enter(page, await Visit.tokenOf(node))
    await page.shows(new RegExp(`Volumes\\s+data on ${owner}`))
    await page.shows(/Processes\s+ticker\S* is running on n\d/)
    assert.notInclude(await page.text(), "Failures")
    await run("volume", "snapshot", "ledger")
    await page.shows(/data on n\d last snapshot \d+ s ago/)

    await request(`${app}/missing/404`)
    await request(`${app}/${"long".repeat(30)}/500`)
    await request(`${cluster.node("n2").http}/function/ledger/cart/502`, { method: "POST" })
    await page.shows(/Failures\s+502 POST \S*\/cart\/502 at [\d:]+ on n2 Logs\s+500 GET \S*long\/500 at [\d:]+ on n1/)
    await page.shows(/Recent calls by status[^]*5xx: 2\b/)
    assert.notInclude(await page.text(), "/missing")
    assert.isAtMost(await page.run<number>("document.documentElement.scrollWidth"), 360)

    await Visit.inspect(page, "app")

    await run("stop", "ledger")
    await page.shows(/Health\s+stopped; visitors see the maintenance page/)
    assert.strictEqual((await request(app)).status, 503)
    await page.click("Start")
    await page.shows("Restart")
    assert.strictEqual((await request(app)).body, "open")
    await page.click("shop")
    await page.shows("shop.example.com")
    assert.notMatch(await page.text(), /Volumes|\/cart/)
    await run("remove", "ledger")
    assert.strictEqual((await request(`${node.http}/system/volumes/ledger`, { method: "DELETE" })).status, 200)
    await page.close()
  })

  it("renders all user input as text", async () => {
    await Visit.deploy(node, "loud", loud)
    const page = await unlocked()
    await page.click("loud")
    await page.click("Call", "form button")
    await page.shows(`${hit}[[`)
    assert.notMatch(await page.text(), /authorization|"origin"|referer|cookie/i)
    await page.click("Log", "[role=tab]")
    await page.shows(`${hit}call`)
    await Visit.drop(page, `${hit}.js`, "")
    await Visit.drop(page, `${hit}.png`, "")
    await page.shows(`${hit}.png is no`)
    assert.deepStrictEqual(await page.run("[document.title, document.querySelectorAll('img, #page script').length]"), [
      "Shoal",
      0
    ])
    await page.close()
  })

  it("is inaccessible to function pages on the same origin", async () => {
    await Visit.deploy(node, "thief", thief)
    const page = await browser.page()
    await page.open(`${node.http}/function/thief/`)
    // Through a popup in which the user enters the token.
    const before = await browser.targets()
    await page.run("void (window.opened = open('/ui'))")
    const target = await until(
      "the window opens",
      async () => (await browser.targets()).find((one) => !before.includes(one))
    )
    const opened = await browser.page(target)
    await Visit.enter(opened, await Visit.tokenOf(node))
    await opened.shows("Functions")
    const attempt = (code: string) =>
      page.run<string>(`(async () => { ${code} })().then(String, (error) => error.name)`)
    for (const what of ["document", "localStorage", "fetch", "document.body.innerText", "history.length"]) {
      assert.strictEqual(await attempt(`return opened.${what}`), "SecurityError", what)
    }
    // Through a frame.
    assert.notInclude(
      await attempt(`
        const frame = document.body.appendChild(document.createElement("iframe"))
        frame.src = "/ui"
        await new Promise((done) => frame.onload = done)
        return frame.contentDocument.body.innerText`),
      "token"
    )
    // Through admin API reads and writes, including from a sandbox.
    for (const [method, path] of [["GET", "/system/status"], ["POST", "/system/token"], ["POST", "/system/call"]]) {
      assert.strictEqual(await attempt(`return (await fetch("${path}", { method: "${method}" })).status`), "403", path)
    }
    assert.include(
      await attempt(`
        const frame = document.createElement("iframe")
        frame.sandbox = "allow-scripts"
        frame.srcdoc = "<script>fetch('${node.http}/system/status').then((_) => _.text()).then((_) => parent.postMessage(_, '*'))</script>"
        const told = new Promise((done) => onmessage = ({ data }) => done(data))
        document.body.append(frame)
        return told`),
      "forbidden"
    )
    // Through a service worker.
    const register = (scope: string) =>
      attempt(
        `return (await navigator.serviceWorker.register("/function/thief/worker.js", { scope: "${scope}" })).scope`
      )
    assert.strictEqual(await register("/"), "SecurityError")
    assert.strictEqual(await register("/ui"), "SecurityError")
    assert.include(await register("/function/thief/"), "/function/thief/")
    // Through data left in the browser.
    assert.strictEqual(
      await attempt(
        "return JSON.stringify([{ ...localStorage }, { ...sessionStorage }, document.cookie, await indexedDB.databases()])"
      ),
      "[{},{},\"\",[]]"
    )
    await Promise.all([opened.close(), page.close()])
  })

  it("can be used by keyboard and with a screen reader, and fits a phone", async () => {
    const page = await unlocked()
    await page.run("document.activeElement.blur()")
    await page.shows("loud")
    await page.shows("all healthy")
    for (let press = 0; press < 12 && !await page.run("document.activeElement.matches('.function')"); press++) {
      await page.press("Tab", 9)
    }
    await page.press("Enter", 13)
    await page.shows("Versions")
    for (let press = 0; press < 12 && !await page.run("document.activeElement.role === 'tab'"); press++) {
      await page.press("Tab", 9)
    }
    await page.press("ArrowRight", 39)
    await until(
      "the next tab is open",
      () => page.run("document.activeElement.textContent === 'Log' && document.activeElement.ariaSelected === 'true'")
    )
    const { nodes } = await page.send("Accessibility.getFullAXTree") as {
      readonly nodes: ReadonlyArray<AccessibleNode>
    }
    const all = nodes.filter(({ ignored }) => !ignored).map(({ name, role }) => `${role?.value} ${name?.value}`)
    for (
      const wanted of [
        "heading Two nodes, all healthy.",
        "heading Functions last 5 min",
        "columnheader Role",
        "rowheader n2"
      ]
    ) {
      assert.include(all, wanted)
    }
    for (const [at, one] of all.entries()) {
      assert.notMatch(one, /^(button|textbox|combobox|tab|searchbox) $/, String(at))
    }
    await page.look({ width: 360, height: 740, phone: true })
    assert.isAtMost(await page.run<number>("document.documentElement.scrollWidth"), 360)
    await page.close()
  })

  it("pauses polling while hidden", async () => {
    const page = await unlocked()
    const show = (isShown: boolean) =>
      page.run(`(() => {
        Object.defineProperty(document, "hidden", { configurable: true, value: ${!isShown} })
        document.dispatchEvent(new Event("visibilitychange"))
      })()`)
    await show(false)
    await sleep(1000)
    const { length } = page.requests
    await sleep(5000)
    assert.lengthOf(page.requests, length)
    await show(true)
    await until("it asks again", () => Promise.resolve(page.requests.length > length))
    await page.close()
  })

  it("opens with a limited access token, and locks when the token is revoked", async () => {
    const body = JSON.stringify({ name: "ci", scope: "deploy", functions: ["hello"] })
    const created = await request(`${node.http}/system/tokens`, { method: "POST", body })
    const page = await browser.page()
    await page.open(`${node.http}/ui`)
    await Visit.enter(page, (JSON.parse(created.body) as { readonly token: string }).token)
    await page.shows("Two nodes up.")
    await page.shows("hello")
    await request(`${node.http}/system/tokens/ci`, { method: "DELETE" })
    await page.shows("the token ci has been revoked")
    await page.close()
  })

  it("reports failed nodes, a lost connection and a changed token", async () => {
    using way = await Visit.way(node)
    const page = await browser.page()
    await Visit.unlock(page, node, way.url)
    const second = cluster.node("n2")
    second.kill("SIGKILL")
    await page.shows("n2 has failed.")
    await Visit.inspect(page, "failed-node")
    await page.click("Forget")
    await Visit.answer(page, "Forget")
    await page.shows("One node, healthy.")
    node.kill("SIGKILL")
    await page.shows("Showing the last known state")
    await Visit.inspect(page, "disconnected")
    node = await cluster.again(node)
    way.to(node)
    await page.shows("The node has restarted and has a new token.")
    await page.close()
  })
})

interface AccessibleNode {
  readonly ignored: boolean
  readonly role?: { readonly value: string }
  readonly name?: { readonly value: string }
}
