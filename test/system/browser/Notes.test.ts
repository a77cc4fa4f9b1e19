/** Uses the page of `examples/notes` on an isolated node. Each test has its own user. */
import * as Path from "node:path"
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest"
import * as Site from "../e2e/Site.ts"
import * as NotesApp from "../guides/NotesApp.ts"
import { Browser, type Page } from "./Browser.ts"
import * as Visit from "./Visit.ts"

const password = "a long password"

let site: Site.Site
let browser: Browser

beforeAll(async () => {
  site = await Site.start(1, { args: ["--isolation=required"] })
  browser = await Browser.start()

  const app = Path.join(site.cluster.folder, "notes")
  await site.run("init", app, "--template=notes")
  NotesApp.addPackages(app)
  await site.attempt(["secret", "set", "BETTER_AUTH_SECRET"], { input: crypto.randomUUID() })
  await site.run("deploy", app)
})

afterAll(async () => {
  await browser?.[Symbol.asyncDispose]()
  await site?.cluster.stop()
})

const open = async (): Promise<Page> => {
  const page = await browser.page()
  onTestFinished(async () => {
    await page.send("Network.clearBrowserCookies")
    await page.close()
  })
  await page.open(`${site.cluster.node("n1").http}/function/notes`)
  return page
}

const submit = async (page: Page, button: string, email: string, typed = password): Promise<void> => {
  await page.shows("Sign up")
  await page.fill("Email", email)
  await page.fill("Password", typed)
  await page.click(button)
}

let users = 0

/** Each user has an address of their own, because better-auth limits the sign-ups of each. */
const signUp = async (email = `${crypto.randomUUID()}@example.com`): Promise<Page> => {
  const page = await open()
  await page.send("Network.setExtraHTTPHeaders", { headers: { "x-forwarded-for": `192.0.2.${++users}` } })
  await submit(page, "Sign up", email)
  await page.shows("Sign out")
  expect(await page.text()).not.toContain("Password")
  return page
}

const add = async (page: Page, text: string): Promise<void> => {
  await expect.poll(() => page.run(`document.forms.add.text.value`)).toBe("")
  await page.fill("New note", text)
  await page.click("Add")
}

const expectNotes = (page: Page, ...texts: ReadonlyArray<string>): Promise<void> =>
  expect.poll(() => page.texts("li > span")).toEqual(texts)

it("signs up, out and in, and explains a wrong password", async () => {
  const page = await signUp("ada@example.com")
  await add(page, "Buy milk")
  await expectNotes(page, "Buy milk")

  await page.click("Sign out")
  await submit(page, "Sign in", "ada@example.com", "another password")
  await page.shows("Invalid email or password")
  await Visit.inspect(page, "notes-sign-in")

  await submit(page, "Sign in", "ada@example.com")
  await expectNotes(page, "Buy milk")
})

it("shows each change in another window, as text, and searches", async () => {
  const [page, other] = [await signUp(), await open()]
  const markup = `<img src=x onerror="document.body.remove()"> ${"x".repeat(200)}`
  await add(page, markup)
  await add(page, "Crème fraîche")
  await expectNotes(other, "Crème fraîche", markup)
  await Visit.inspect(other, "notes")

  await other.fill("Search", "CREME")
  await expectNotes(other, "Crème fraîche")
  await other.click("Trash")
  await expect.poll(() => page.texts("li > del")).toEqual(["Crème fraîche"])
  await page.click("Restore")
  await expectNotes(other, "Crème fraîche")
})

it("adds one note, despite a double click and a lost response", async () => {
  const page = await signUp()
  await page.fill("New note", "Once")
  {
    await using _ = await page.lose("Response", "*/api/notes/*")
    await page.doubleClick("Add", 50)
    await expectNotes(page, "Once")
    expect(await page.run("document.forms.add.text.value")).toBe("Once")
  }
  await add(page, "Then another")
  await expectNotes(page, "Then another", "Once")
})

it("takes a user's notes off every tab when they sign out", async () => {
  const [page, other] = [await signUp(), await open()]
  await add(page, "Private")
  await expectNotes(other, "Private")

  await page.click("Sign out")
  await other.shows("Sign up")
  expect(await other.text()).not.toContain("Private")
})

it("saves nothing to the next user's account from a tab that has missed the change", async () => {
  const page = await signUp()
  const body = JSON.stringify({ email: "next@example.com", name: "Next", password })
  const init = { method: "POST", headers: { "content-type": "application/json" }, body }
  expect(await page.run(`fetch("notes/api/auth/sign-up/email", ${JSON.stringify(init)}).then((_) => _.ok)`)).toBe(true)

  await Promise.all([page.gets(401, "/api/notes/"), add(page, "For the first user")])
  expect(await site.run("sql", "query", "notes", "SELECT text FROM notes")).not.toContain("For the first user")
})

it("starts a reminder", async () => {
  const page = await signUp()
  await add(page, "Call Bob")
  await page.click("Remind me")
  await page.shows("You will be reminded")
  await expect.poll(() => site.run("workflows", "list", "notes")).toMatch(/Reminder.* waiting/)
})

it("stays live after the function is stopped and started", async () => {
  const [page, other] = [await signUp(), await open()]
  await other.shows("Sign out")
  await Promise.all([other.gets(503, "/api/"), site.run("stop", "notes")])
  await site.run("start", "notes")

  await add(page, "After the break")
  await expectNotes(other, "After the break")
})
