import { assert, it } from "vitest"
import * as OpenPage from "./OpenPage.ts"

/** For a longer run, use `npm run bench -- dashboard`. */
it("an open dashboard does not leak memory on the node", async () => {
  const { after, before } = await OpenPage.measure(1)
  assert.isAtMost(after / before, OpenPage.most)
})
