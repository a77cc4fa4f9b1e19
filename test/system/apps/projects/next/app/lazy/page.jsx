"use client"
import dynamic from "next/dynamic"
import { useState } from "react"

const Chart = dynamic(() => import("./chart"), { ssr: false })

export default function Lazy() {
  const [isShown, setShown] = useState(false)
  return <main>{isShown ? <Chart /> : <button onClick={() => setShown(true)}>Show the chart</button>}</main>
}
