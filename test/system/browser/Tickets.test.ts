/** Buys seats on the page of `examples/tickets`. Each test has its own buyer and its own seats. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest"
import { root } from "../../../src/build/docs/Repository.ts"
import * as Installed from "../../tools/Installed.ts"
import * as Site from "../e2e/Site.ts"
import { Browser, type Page } from "./Browser.ts"
import * as Visit from "./Visit.ts"

interface Order {
  readonly id: string
  readonly seats: ReadonlyArray<number>
  readonly state: string
}

let site: Site.Site
let browser: Browser

beforeAll(async () => {
  site = await Site.start(1, { args: ["--isolation=required"] })
  browser = await Browser.start()

  const project = Path.join(site.cluster.folder, "tickets")
  Fs.cpSync(Path.join(root, "examples/tickets"), project, { recursive: true })
  Installed.addTo(project)
  const secret = await site.attempt(["secret", "set", "WEBHOOK_SECRET"], { cwd: project, input: "test" })
  expect(secret.code, secret.stderr).toBe(0)
  await site.run("deploy", project)
})

afterAll(async () => {
  await browser?.[Symbol.asyncDispose]()
  await site?.cluster.stop()
})

const node = () => site.cluster.node("n1")

const post = async (path: string, body: object): Promise<void> => {
  const headers = { "content-type": "application/json", secret: "test" }
  const answer = await node().call(`/function/tickets/${path}`, { method: "POST", headers, body: JSON.stringify(body) })
  expect(answer.status, answer.body).toBeLessThan(300)
}

const sellToRival = async (...seats: ReadonlyArray<number>): Promise<void> => {
  const user = crypto.randomUUID()
  await post("users", { id: user, email: `${user}@example.com` })
  await post("orders", { id: crypto.randomUUID(), user, seats })
}

/** Opens the page as a new user. */
const visit = async (): Promise<Page> => {
  const page = await browser.page()
  onTestFinished(async () => {
    await page.run("localStorage.clear()")
    await page.close()
    expect(page.said.filter((line) => line.includes("exceptionDetails"))).toEqual([])
  })
  await page.open(`${node().http}/function/tickets`)
  await expect.poll(() => page.text()).not.toContain("Connecting")
  return page
}

const signUp = async (page: Page): Promise<Page> => {
  await page.fill("Email address", `${crypto.randomUUID()}@example.com`)
  await page.click("Sign up")
  await page.shows("You are signed up.")
  return page
}

/** Reloads the page without its stream, so that it learns nothing except from its own requests. */
const disconnect = async (page: Page): Promise<void> => {
  await page.send("Network.setBlockedURLs", { urls: ["*/seats"] })
  await page.reload()
}

const choose = async (page: Page, ...seats: ReadonlyArray<number>): Promise<void> => {
  for (const seat of seats) await page.click(String(seat), `[aria-label="Seat ${seat}"]`)
}

const order = async (page: Page, ...seats: ReadonlyArray<number>): Promise<void> => {
  await choose(page, ...seats)
  await page.click("Order")
}

const expectStatus = (page: Page, text: string) =>
  expect.poll(() => page.texts("[role=status]")).toEqual([expect.stringContaining(text)])

const listTaken = async (page: Page) => (await page.texts("#seats [aria-disabled=true]")).map(Number)

/** Asks the shop for the orders of the page's user, newest first. */
const listStored = async (page: Page): Promise<ReadonlyArray<Order>> => {
  const user = await page.run<string>("localStorage.user")
  return JSON.parse((await node().call("/function/tickets/orders", { headers: { user } })).body)
}

const held = (...seats: ReadonlyArray<number>) => ({ id: expect.any(String), seats, state: "held" })

it("says why it cannot take an order", async () => {
  const page = await visit()
  await order(page)
  await expectStatus(page, "Choose 1 to 8 seats")
  await order(page, 101)
  await expectStatus(page, "Sign up first")

  await order(await signUp(page))
  await expectStatus(page, "You ordered seats 101.")
  expect(await listStored(page)).toEqual([held(101)])
})

it("says that an order was rejected, and takes the next one", async () => {
  const page = await signUp(await visit())
  await disconnect(page)
  await sellToRival(112)
  await order(page, 111, 112)
  await expectStatus(page, "Not ordered")

  await order(page, 113)
  await expectStatus(page, "You ordered seats 113.")
  expect(await listStored(page)).toEqual([held(113), { ...held(111, 112), state: "rejected" }])
})

it("leaves out a chosen seat that someone else has taken meanwhile", async () => {
  const page = await signUp(await visit())
  await choose(page, 191, 192)
  await sellToRival(192)
  await expect.poll(() => listTaken(page)).toContain(192)

  await order(page)
  await expectStatus(page, "You ordered seats 191.")
})

it("does not confirm an order that was never sent", async () => {
  const page = await signUp(await visit())
  await order(page, 121)
  await expectStatus(page, "You ordered seats 121.")
  {
    await using _ = await page.lose("Request", "*/orders")
    await order(page, 122)
    await expectStatus(page, "did not answer")
  }
  expect(await listStored(page)).toEqual([held(121)])

  await order(page)
  await expectStatus(page, "You ordered seats 122.")
  expect(await listStored(page)).toEqual([held(122), held(121)])
})

it.each([[0, 131], [500, 132]])("makes one order of two clicks that are %i ms apart", async (pauseMs, seat) => {
  const page = await signUp(await visit())
  await choose(page, seat)
  await page.doubleClick("Order", pauseMs)
  await expect.poll(() => page.responses.filter(({ url }) => url.endsWith("/orders"))).toHaveLength(2)

  await expectStatus(page, `You ordered seats ${seat}.`)
  expect(await listStored(page)).toEqual([held(seat)])
})

it.each([["live", 141], ["stale", 142]])("makes one order of a retry, with a %s seat map", async (map, seat) => {
  const page = await signUp(await visit())
  if (map === "stale") await disconnect(page)
  {
    await using _ = await page.lose("Response", "*/orders")
    await order(page, seat)
    await expectStatus(page, "did not answer")
  }
  expect(await listStored(page)).toEqual([held(seat)])
  if (map === "live") await expect.poll(() => listTaken(page)).toContain(seat)

  await order(page)
  await expectStatus(page, `You ordered seats ${seat}.`)
  expect(await listStored(page)).toEqual([held(seat)])
})

it("makes a new order once its list shows the one whose response was lost", async () => {
  const page = await signUp(await visit())
  {
    await using _ = await page.lose("Response", "*/orders")
    await order(page, 151)
    await expectStatus(page, "did not answer")
  }
  await page.shows("Seats 151: held")

  await order(page, 152)
  await expectStatus(page, "You ordered seats 152.")
  expect(await listStored(page)).toEqual([held(152), held(151)])
})

it("shows a payment, a return and an expiry without a reload", async () => {
  const page = await signUp(await visit())
  for (const seat of [161, 162]) {
    await order(page, seat)
    await expectStatus(page, `You ordered seats ${seat}.`)
  }
  const [unpaid, paid] = await listStored(page)

  await post("payments", { order: paid?.id, payment: "card" })
  await page.shows("Seats 161: paid")
  await page.click("Return")
  await page.shows("Seats 161: returned")
  await expectStatus(page, "has been returned")

  // A cancellation runs the step that would otherwise expire the order in two days.
  await site.run("workflows", "cancel", unpaid?.id ?? "")
  await page.shows("Seats 162: expired")
  await expect.poll(async () => (await listTaken(page)).filter((seat) => seat === 161 || seat === 162)).toEqual([])
})

it("takes an order from the keyboard, and names each control", async () => {
  const page = await visit()
  await page.look({ width: 1280, height: 900 })
  const press = async (key: string, code: number) => {
    await page.press(key, code)
    return page.focused()
  }

  expect(await press("Tab", 9)).toEqual({ role: "textbox", name: "Email address" })
  await page.type("keyboard@example.com")
  await page.press("Enter", 13)
  await expectStatus(page, "You are signed up.")
  expect((await press("Tab", 9)).name).toBe("Sign up")
  expect(await press("Tab", 9)).toEqual({ role: "button", name: "Seat 1" })

  // A seat that is sold keeps the focus, but cannot be chosen.
  await sellToRival(1)
  await expect.poll(() => listTaken(page)).toContain(1)
  expect((await press(" ", 32)).name).toBe("Seat 1")
  expect((await press("ArrowUp", 38)).name).toBe("Seat 1")
  expect((await press("ArrowRight", 39)).name).toBe("Seat 2")
  await page.press(" ", 32)
  expect((await press("ArrowDown", 40)).name).toBe("Seat 22")
  await page.press(" ", 32)
  expect(await page.texts("[aria-pressed=true]")).toEqual(["2", "22"])

  expect((await press("Tab", 9)).name).toBe("Order")
  await page.press("Enter", 13)
  await page.shows("Seats 2, 22: held")
})

it("fits a phone, with numbered seats and Order in view", async () => {
  const page = await signUp(await visit())
  await order(page, 44, 45)
  await expectStatus(page, "You ordered")
  await choose(page, 7, 8)
  await Visit.inspect(page, "tickets")

  await page.look({ width: 360, height: 640, phone: true })
  await page.run("scrollTo(0, 0)")
  const measure = (selector: string) =>
    page.run<ReadonlyArray<Record<"bottom" | "height" | "right" | "width", number>>>(
      `[...document.querySelectorAll("${selector}")].map((_) => _.getBoundingClientRect().toJSON())`
    )
  const seats = await measure("#seats button")
  expect(seats.filter(({ height, right, width }) => Math.min(width, height) < 24 || right > 360)).toEqual([])
  expect((await measure("#order, [role=status]")).map(({ bottom }) => bottom <= 640)).toEqual([true, true])
  expect(await page.texts("#seats button")).toEqual(Array.from({ length: 200 }, (_, index) => String(index + 1)))

  await page.press("ArrowDown", 40)
  expect((await page.focused()).name).toBe("Seat 18")
})

it("recovers after the function is stopped and started", async () => {
  const page = await signUp(await visit())
  await node().json("/system/functions/tickets/stop", {})
  await page.gets(503, "/seats")
  await page.shows("Connecting")
  await order(page, 171)
  await expectStatus(page, "unavailable")

  await node().json("/system/functions/tickets/start", {})
  await sellToRival(172)
  await expect.poll(() => listTaken(page)).toContain(172)
  expect(await page.text()).not.toContain("Connecting")
  await order(page)
  await page.shows("Seats 171: held")
})
