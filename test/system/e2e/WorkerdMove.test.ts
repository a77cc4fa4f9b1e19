/** Moves a Worker with D1 between workerd and a handler, by running the commands that the deploy prints. */
import { expect, it } from "@effect/vitest"
import * as Path from "node:path"
import * as Site from "./Site.ts"

it("moves the data out of the volume, and back", async ({ onTestFinished }) => {
  const site = await Site.start(1)
  onTestFinished(() => site.cluster.stop())
  const project = site.write("notes", {
    "function.json": `{ "workerd": {} }`,
    "wrangler.toml": `name = "notes"\nmain = "a.js"\ncompatibility_date = "2025-06-01"
      d1_databases = [{ binding = "DB", database_name = "stored" }]`,
    "a.js":
      `export default { fetch: async (_, { DB }) => Response.json(await DB.prepare("SELECT * FROM notes").raw()) }`,
    "migrations/1_notes.sql": "DROP TABLE IF EXISTS notes; CREATE TABLE notes (body)"
  })
  const rows = (): Promise<unknown> => site.cluster.node("n1").json("/function/notes")
  const followRemedy = async (file: string): Promise<void> => {
    const { code, stderr } = await site.attempt(["deploy", project])
    expect([code, stderr]).toEqual([1, expect.stringContaining("To move it")])

    const remedy = stderr.slice(stderr.indexOf("To move it")).replace(/\s+/g, " ")
    for (const [, command, flags = ""] of remedy.matchAll(/`shoal ([^`]+)`|deploy with ([^,]+)/g)) {
      const words = command?.split(" ") ?? ["deploy", project, ...flags.split(" ")]
      await site.run(...words.map((word) => word === "data.sql" ? Path.join(site.cluster.folder, file) : word))
    }
  }
  await site.run("deploy", project)
  await site.run("sql", "query", "notes", "INSERT INTO notes VALUES ('kept')")

  expect(await site.run("init", project, "--force")).toMatch(/the\s+data\s+in\s+its\s+volume/)
  site.write("notes", { "migrations/2_tags.sql": "ALTER TABLE notes ADD tag DEFAULT 'new'" })
  await followRemedy("out.sql")
  expect(await rows()).toEqual([["kept", "new"]])
  expect((await site.attempt(["rollback", "notes"])).stderr).toMatch(/would\s+run\s+without\s+notes\/sql\.DB/)

  await site.run("deploy", project)
  await site.run("sql", "query", "notes", "INSERT INTO notes VALUES ('later', NULL)")
  await site.run("init", project, "--force", "--runtime=workerd")
  await followRemedy("back.sql")
  expect(await rows()).toEqual([["kept", "new"], ["later", null]])
}, 300_000)
