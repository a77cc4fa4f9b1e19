/** Helpers for opening the dashboard and deploying test functions. */
import * as Net from "node:net"
import { type Node, request } from "../e2e/LocalCluster.ts"
import type { Page } from "./Browser.ts"

export const tokenOf = async (node: Node): Promise<string> => {
  const { body } = await request(`${node.http}/system/token`, { method: "POST" })
  return (JSON.parse(body) as { readonly token: string }).token
}

/** Enters a token at the prompt. */
export const enter = async (page: Page, token: string): Promise<void> => {
  await page.shows("paste the token it prints")
  await page.run("document.querySelector('input').focus()")
  await page.type(token)
  await page.press("Enter", 13)
}

export const unlock = async (page: Page, node: Node, url = node.http): Promise<void> => {
  await page.open(`${url}/ui`)
  await enter(page, await tokenOf(node))
  await page.shows("Functions")
}

export interface Way extends Disposable {
  readonly url: string
  readonly to: (node: Node) => void
}

/** A proxy that keeps its address when the node's address changes. */
export const way = async (node: Node): Promise<Way> => {
  let port = Number(new URL(node.http).port)
  const sockets = new Set<Net.Socket>()
  const server = Net.createServer((near) => {
    const far = Net.connect(port, "127.0.0.1")
    for (const [from, to] of [[near, far], [far, near]] as const) {
      sockets.add(from)
      from.on("error", () => {}).on("close", () => to.destroy())
      from.pipe(to)
    }
  })
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done))
  const { port: own } = server.address() as Net.AddressInfo
  return {
    url: `http://127.0.0.1:${own}`,
    to: (next) => {
      port = Number(new URL(next.http).port)
    },
    [Symbol.dispose]: () => {
      server.close()
      for (const socket of sockets) socket.destroy()
    }
  }
}

export const deploy = async (node: Node, service: string, code: string, more: object = {}): Promise<void> => {
  const body = JSON.stringify({ service, bundle: Buffer.from(code).toString("base64"), ...more })
  const answer = await request(`${node.http}/system/functions`, { method: "POST", body })
  if (answer.status !== 200) throw new Error(answer.body)
}

/** Drops a file on the page. */
export const drop = (page: Page, name: string, text: string): Promise<unknown> =>
  page.run(`(() => {
    const dataTransfer = new DataTransfer()
    dataTransfer.items.add(new File([${JSON.stringify(text)}], ${JSON.stringify(name)}))
    for (const type of ["dragover", "drop"]) {
      document.body.dispatchEvent(new DragEvent(type, { dataTransfer, bubbles: true, cancelable: true }))
    }
  })()`)
