/** Crosses each irreversible command with a missing, renamed, forked and damaged history. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import { BackupSite } from "./BackupSite.ts"
import * as Site from "./Site.ts"

describe("D1", () => {
  let site: Site.Site
  let project: string
  const reset = "DROP TABLE IF EXISTS notes; CREATE TABLE notes (body);"
  const rows = async (): Promise<string> => (await site.cluster.node("n1").call("/function/notes")).body
  const recorded = (...names: ReadonlyArray<string>): string =>
    "CREATE TABLE d1_migrations (id INTEGER PRIMARY KEY AUTOINCREMENT, name);" +
    names.map((name) => `INSERT INTO d1_migrations (name) VALUES ('${name}.sql');`).join("")

  beforeAll(async () => {
    site = await Site.start(1)
    project = site.write("notes", {
      "function.json": `{ "workerd": {} }`,
      "wrangler.toml":
        `name = "notes"\nmain = "a.js"\ncompatibility_date = "2025-06-01"\nd1_databases = [{ binding = "DB" }]`,
      "a.js":
        `export default { fetch: async (_, { DB }) => new Response(String(await DB.prepare("SELECT * FROM notes").raw())) }`,
      "migrations/1_a.sql": reset,
      "migrations/2_b.sql": "DELETE FROM notes"
    })
    expect((await site.attempt(["deploy", project])).stderr).toMatch(
      /--interval 1m[^]*^migrations of DB: ran 1_a.sql, 2_b.sql/m
    )
    await site.run("d1", "query", "notes", "INSERT INTO notes VALUES ('live')")
    site.write("notes", { "migrations/3_c.sql": "INSERT INTO notes VALUES ('new')" })
  }, 300_000)
  afterAll(() => site?.cluster.stop())

  describe.each([
    ["renamed", recorded("1_old", "2_b")],
    ["forked", recorded("1_a", "2_other")],
    ["damaged", `${recorded("1_a", "2_b")} DELETE FROM d1_migrations WHERE id = 1;`],
    ["missing", ""]
  ])("with a %s history", (_, history) => {
    it.each(["import", "deploy"])("%s changes nothing", async (command) => {
      site.write("notes", { "dump.sql": `${reset} INSERT INTO notes VALUES ('imported'); ${history}` })
      if (command === "deploy") await site.run("d1", "query", "notes", `DROP TABLE d1_migrations; ${history}`)

      const args = command === "deploy"
        ? ["deploy", project]
        : ["d1", "import", "notes", `${project}/dump.sql`, "--overwrite"]
      expect(await site.attempt(args)).toMatchObject({
        code: 1,
        stderr: expect.stringMatching(/--mark-applied DB:[^]*--run-migrations/)
      })
      await expect.poll(rows).toBe("live")
    })
  })

  it("follows the user's choice", async () => {
    await site.run("deploy", project, "--mark-applied=2_b.sql")
    await expect.poll(rows).toBe("live,new")
    for (
      const [flag, expected] of Object.entries({ "--mark-applied=DB:3_c.sql": "imported", "--run-migrations": "new" })
    ) {
      await site.run("d1", "import", "notes", `${project}/dump.sql`, "--overwrite", flag)
      await expect.poll(rows).toBe(expected)
    }
  })
})

describe("backups", () => {
  let site: BackupSite
  let newest: string
  const copy = (from: string, to: string): void => {
    Fs.rmSync(site.at(to), { recursive: true, force: true })
    execFileSync("cp", ["-a", site.at(from), site.at(to)])
  }
  const returnTo = async (image: string): Promise<void> => {
    await site.down()
    copy(image, "n1")
    copy("backups", "disk")
    await site.up()
  }
  const restore = (): string => `restore ${site.disk} ${site.passphrase} --overwrite-volumes`

  beforeAll(async () => {
    site = await BackupSite.make()
    for (const [at, image] of ["monday", "friday"].entries()) {
      await site.up()
      if (at === 0) await site.deploy()
      await site.call(`/add/${at + 1}`)
      await site.enable()
      await site.down()
      copy("n1", image)
    }
    copy("disk", "backups")
    newest = `${site.disk}/${site.backups().at(-1)}`
  }, 300_000)
  afterAll(() => site?.cluster.stop())

  it.each<[string, image: string, damage: () => void]>([
    ["missing", "friday", () => Fs.rmSync(newest)],
    ["renamed", "friday", () => Fs.renameSync(`${newest}.verified`, `${newest}.old`)],
    ["damaged", "friday", () => Fs.truncateSync(newest, 1000)],
    ["forked and damaged", "monday", () => Fs.truncateSync(`${newest}.verified`, 10)],
    ["forked", "monday", () => {}]
  ])("a restore and an adoption lose nothing of a %s history", async (_, image, damage) => {
    await returnTo(image)
    await site.call("/add/3")
    damage()
    const before = { rows: await site.rows(), backups: site.backups() }

    await site.run(restore(), 1)
    await site.run("offsite enable --adopt", image === "monday" ? 1 : 0)
    expect(await site.rows()).toEqual(before.rows)
    expect(site.backups()).toEqual(image === "monday" ? before.backups : [...before.backups, expect.any(String)])
  })

  it("prints a command for each history, and adopts the one that was restored", async () => {
    const [newer = "", own = ""] = (await site.run(restore(), 1)).match(/(?<= shoal )restore .*/g) ?? []
    await site.run(own)
    expect(await site.rows()).toEqual([1])
    for (const command of [newer, "offsite enable --adopt", restore()]) await site.run(command)
    expect(await site.rows()).toEqual([1, 2])
  })
})
