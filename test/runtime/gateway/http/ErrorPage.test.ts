import { expect, it } from "@effect/vitest"
import * as ErrorPage from "../../../../src/runtime/gateway/http/ErrorPage.ts"

const render = (accept: string | undefined, url = "/") =>
  ErrorPage.render({ url, callId: "<i>", request: { headers: { accept } } }, "unavailable", { message: "<script>" })

it("sends browsers a page in which text is escaped", () => {
  const { body, type } = render("text/html,application/xhtml+xml,*/*;q=0.8")
  expect(type).toBe("text/html; charset=utf-8")
  expect(body).toContain("&#60;script&#62;")
  expect(body).not.toMatch(/<script>|<i>/)
})

it("sends JSON to other clients and to the admin API", () => {
  const others = [
    undefined,
    "*/*",
    "text/html,*/*",
    "text/html, application/json",
    "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"
  ]
  for (const { body } of [...others.map((accept) => render(accept)), render("text/html", "/system/functions")]) {
    expect(JSON.parse(body)).toMatchObject({ reason: "unavailable" })
  }
})
