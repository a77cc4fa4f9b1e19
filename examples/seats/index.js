// Transactions in plain JavaScript: a shop without sign-in. Set its stock with `shoal kv put seats/SHOP seats 100`.
import { latestOrders } from "./history.js"
import { placeOrder } from "./order.js"
import { enqueueReceipt, sendReceipt, sweep } from "./receipts.js"
import { register } from "./register.js"

export default {
  async fetch(request, env, context) {
    const { pathname, searchParams } = new URL(request.url)
    switch (`${request.method} ${pathname}`) {
      case "POST /users":
        return new Response(null, { status: await register(env.SHOP, await request.json()) ? 201 : 409 })
      case "POST /orders": {
        const order = await placeOrder(env.SHOP, await request.json())
        if (order === null) return new Response("Sold out", { status: 409 })
        await enqueueReceipt(context, order.id)
        return Response.json(order)
      }
      case "GET /orders":
        return Response.json(await latestOrders(env.SHOP, searchParams.get("user"), searchParams.get("cursor")))
      case "POST /receipt":
        await sendReceipt(env, (await request.json()).id)
        return new Response(null, { status: 204 })
      default:
        return new Response("Not found", { status: 404 })
    }
  },
  scheduled: (_event, env, context) => sweep(env, context)
}
