/** The code of `shoal init --template project`. PURE. */

export const code = `import type { Handler } from "shoal"
import type { Env } from "./shoal-env.d.ts"

export default {
  async fetch(_request, env) {
    const count = await env.STATS.increment("visits", 1, { expirationTtl: 86_400 })
    return new Response(\`Visit \${count}\\n\`)
  }
} satisfies Handler.Module<Env>
`

export const test = `import assert from "node:assert/strict"
import { test } from "node:test"
import { TestFunctions } from "shoal/testing"

test("counts the visits of one day", async (t) => {
  const functions = await TestFunctions.start(new URL("..", import.meta.url), { bundle: true })
  t.after(functions.close)
  const visit = async () => (await functions.fetch("visits")).text()

  assert.equal(await visit(), "Visit 1\\n")
  assert.equal(await visit(), "Visit 2\\n")
  await functions.advance("1 day")
  assert.equal(await visit(), "Visit 1\\n")
})
`
