import { JSDOM } from "jsdom"

export default async (request) => {
  const { window } = new JSDOM(await request.text())
  const title = window.document.querySelector("h1")
  return Response.json([title.textContent, window.getComputedStyle(title).display])
}
