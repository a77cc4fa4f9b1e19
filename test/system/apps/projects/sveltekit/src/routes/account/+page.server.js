import { redirect } from "@sveltejs/kit"

export const load = ({ cookies }) => ({ name: cookies.get("name") ?? "guest" })

export const actions = {
  default: async ({ cookies, request }) => {
    cookies.set("name", (await request.formData()).get("name"), { path: "/" })
    redirect(303, "/account")
  }
}
