/** Helpers for opening the dashboard and deploying test functions. */
import * as Fs from "node:fs"
import * as Net from "node:net"
import process from "node:process"
import { type Node, request } from "../e2e/LocalCluster.ts"
import type { Page } from "./Browser.ts"
import type { Tab } from "./Tab.ts"

export const tokenOf = async (node: Node): Promise<string> => {
  const { body } = await request(`${node.http}/system/token`, { method: "POST" })
  return (JSON.parse(body) as { readonly token: string }).token
}

/** Enters a token at the prompt, whose field has the focus. */
export const enter = async (page: Tab, token: string): Promise<void> => {
  await page.shows("paste the token it prints")
  await page.type(token)
  await page.press("Enter", 13)
}

export const unlock = async (page: Tab, node: Node, url = node.http): Promise<void> => {
  await page.open(`${url}/ui`)
  await enter(page, await tokenOf(node))
  await page.shows("Functions")
}

/** Answers the open question. */
export const answer = (page: Tab, label: string): Promise<unknown> => page.click(label, "dialog button")

/** Throws if anything is wider than the page or its panel, on a phone or a desktop. Set `SHOAL_PICTURES` to a directory
 * to save screenshots. */
export const inspect = async (page: Page, name: string): Promise<void> => {
  const folder = process.env["SHOAL_PICTURES"]
  for (const width of [390, 1280]) {
    await page.look({ width, height: 900, still: true })
    if (folder !== undefined) Fs.writeFileSync(`${folder}/${name}-${width}.png`, await page.picture())
    const clipped = await page.run<ReadonlyArray<string>>(
      `[document.documentElement, ...document.querySelectorAll("section")]
        .filter((_) => _.scrollWidth > _.clientWidth).map((_) => _.className)`
    )
    if (clipped.length > 0) throw new Error(`${name} does not fit ${width} pixels: ${clipped.join(", ")}`)
  }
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
export const drop = (page: Tab, name: string, text: string): Promise<unknown> =>
  page.run(`(() => {
    const dataTransfer = new DataTransfer()
    dataTransfer.items.add(new File([${JSON.stringify(text)}], ${JSON.stringify(name)}))
    for (const type of ["dragover", "drop"]) {
      document.body.dispatchEvent(new DragEvent(type, { dataTransfer, bubbles: true, cancelable: true }))
    }
  })()`)
