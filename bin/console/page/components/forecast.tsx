/** Shows the warnings from a server-side dry run of a change. */
import { useEffect, useState } from 'preact/hooks'
import { patch, Refusal } from '../api.ts'

interface ForecastProps {
  /** API path of the object. */
  readonly path: string
  /** A merge patch, or undefined for no change. */
  readonly change: object | undefined
}

/** Debounces typing. */
const SETTLED_MS = 250

export function Forecast({ path, change }: ForecastProps) {
  const [said, setSaid] = useState<readonly string[]>([])
  const text = JSON.stringify(change)
  useEffect(() => {
    setSaid([])
    if (change === undefined) return
    let isOver = false
    const ask = async (): Promise<void> => {
      const { warnings } = await patch(path, change, { dryRun: true }).catch((error: unknown) => {
        if (error instanceof Refusal) return { warnings: [error.message] }
        throw error
      })
      if (!isOver) setSaid(warnings)
    }
    const timer = setTimeout(() => void ask(), SETTLED_MS)
    return () => {
      isOver = true
      clearTimeout(timer)
    }
  }, [path, text])
  return (
    <div role="status">
      {said.map((sentence) => (
        <p key={sentence}>{sentence}</p>
      ))}
    </div>
  )
}
