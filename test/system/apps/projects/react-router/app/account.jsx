import { createCookie, Form, redirect } from "react-router"

const cookie = createCookie("name", { httpOnly: true })

export const loader = async ({ request }) => ({ name: await cookie.parse(request.headers.get("cookie")) ?? "guest" })

export const action = async ({ request }) => {
  const form = await request.formData()
  return redirect("/account", { headers: { "set-cookie": await cookie.serialize(form.get("name")) } })
}

export default function Account({ loaderData }) {
  return (
    <Form method="post">
      <h1>Hello, {loaderData.name}</h1>
      <input name="name" />
      <button>Sign in</button>
    </Form>
  )
}
