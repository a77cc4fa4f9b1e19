// The checkout opens the directory of one node that ran 0.3.0, 0.4.0 and 0.5.0 in turn. Those releases read the same projects differently.
import assert from "node:assert/strict"
import { attempt, call, noComplaints, problems, ready, recorded, untar, upAlone, url, useKey, write } from "../lib.mjs"

const listen = (text, port = "process.env.PORT") => `require("node:http").createServer((q, r) => r.end(${text})).listen(${port})`
const manifest = (scripts, fields) => ({ "package.json": JSON.stringify({ scripts, ...fields }) })
const writeProject = (name, files) => Object.entries(files).forEach(([file, content]) => write(`apps/${name}/${file}`, content))

/** 0.3.0 ran each project's entry file instead of its start script. The two give different responses. */
const projects = {
  seeded: {
    entry: "false",
    script: "true",
    files: {
      ...manifest({ prestart: "node seed.js", start: "node server.js" }),
      "seed.js": `require("node:fs").writeFileSync("seeded", "")`,
      "server.js": listen(`String(require("node:fs").readdirSync(".").some((name) => /^seeded$/.test(name)))`)
    }
  },
  variables: { entry: "prod", script: "local", files: { ...manifest({ start: "DB=local node server.js" }), "server.js": listen("process.env.DB") } },
  dotenv: {
    entry: "undefined",
    script: "1",
    files: { ...manifest({ start: "node --env-file=.env server.js" }), ".env": "SKIP_AUTH=1", "server.js": listen("String(process.env.SKIP_AUTH)") }
  },
  stub: {
    entry: "handler",
    script: "stub",
    files: { ...manifest({ start: "node dev.js" }, { main: "index.js" }), "index.js": `module.exports = () => new Response("handler")`, "dev.js": listen(`"stub"`) }
  },
  guarded: {
    entry: "handler",
    script: "dev",
    files: {
      ...manifest({ start: "node index.js" }),
      "index.js": `module.exports = (req, res) => res.end("handler")\nif (require.main === module) ${listen(`"dev"`, "3000")}`
    }
  }
}

/** Deploys a project, which must then respond with this text. Returns the command's stderr. */
const redeploy = async (path, text, args) => {
  const { code, err } = await attempt(`deploy apps/${args} --env DB=prod`)
  assert.equal(code, 0, err)
  assert.equal(await call(1, path), text, err)
  return err
}

untar(recorded("projects.tar.gz"), ".")
useKey(1)
upAlone()
await ready(1)

// ---- Every stored version responds as it did on its release.
for (const [name, { entry }] of Object.entries(projects)) assert.equal(await call(1, name), entry, name)
const responses = { newer: "local", shop: "soon", "site/": "home", "tabs/": "home", "blog/a.html": "page" }
for (const [path, text] of Object.entries(responses)) assert.equal(await call(1, path), text, path)
// Only a site that 0.4.0 or later deployed serves the hashed assets of its earlier versions.
assert.equal(await call(1, "tabs/assets/a-BxK3_a9Z.js"), "old")
assert.equal((await fetch(`${url(1)}/function/site/assets/private-9a8b7c6d.json`)).status, 404)

// ---- A deploy never changes to the start script by itself, because that may be a development server.
for (const [name, { entry, files, script }] of Object.entries(projects)) {
  writeProject(name, files)
  assert.match((await attempt(`deploy apps/${name} --env DB=prod --health /`)).err, /--start-script/)
  assert.equal(await call(1, name), entry, name)
  await redeploy(name, script, `${name} --health / --start-script`)
  assert.doesNotMatch(await redeploy(name, script, `${name} --health /`), /--start-script/)
}

// ---- 0.4.0 already ran the start script, and a handler file from 0.5.0 had none.
assert.match(await redeploy("newer", "local", "variables --name newer --health /"), /the start script of newer sets DB/)
writeProject("shop", { ...manifest({ start: "X=script node server.js" }), "server.js": listen("process.env.X") })
await redeploy("shop", "script", "shop --health /")

// ---- 0.5.0 took the placeholder in /:slug.html for text. The rule applies once the site is deployed again.
writeProject("blog", { "index.html": "home", "a.html": "page", _redirects: "/:slug.html /index.html 200!" })
await redeploy("blog/a.html", "home", "blog")
noComplaints(problems)
process.exit()
