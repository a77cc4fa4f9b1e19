/** Secrets are masked throughout their group. */
import { assert, it } from "@effect/vitest"
import { LogMasks } from "../../../../src/runtime/gateway/secrets/LogMasks.ts"

it.each([0, 500])(
  "masks a secret in its neighbors' logs, among %i others, until its last instance is gone",
  (others) => {
    const masks = new LogMasks()
    for (let at = 0; at < others; at++) masks.add(`f${at}`, [`${at}-another-secret`], "shop")
    const releases = [masks.add("cart", ["cart-password"], "shop"), masks.add("cart", ["cart-password"], "shop")]
    masks.add("mail", [], "shop")
    masks.add("shop", ["unrelated"])
    for (const release of releases) {
      assert.strictEqual(masks.text("mail", "got cart-password, unrelated"), "got [secret], unrelated")
      assert.strictEqual(masks.text("mail", `${" ".repeat(400)}cart-passw…`).trim(), "[secret]")
      assert.strictEqual(masks.text("shop", "cart-password"), "cart-password")
      release()
    }
    assert.strictEqual(masks.text("mail", "cart-password"), "cart-password")
  }
)

it.each([0, 500])("masks a partly escaped secret among %i others, and leaves other escapes alone", (others) => {
  const masks = new LogMasks()
  masks.add("cart", ["a b/c+d?@ü😀", ...Array.from({ length: others }, (_, at) => `${at}-another-secret`)])
  const escaped = "a%20b/c+d%3f@%C3%BC%F0%9F%98%80"
  assert.strictEqual(masks.text("cart", `5% %ff%0A/${escaped}%20${escaped}`), "5% %ff%0A/[secret]%20[secret]")
})
