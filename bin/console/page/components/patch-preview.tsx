/** Shows the warnings from a server-side dry run of a change. */
import { useEffect, useState } from 'preact/hooks'
import { patch, RequestError } from '../data/api.ts'

interface PatchPreviewProps {
  /** API path of the object. */
  readonly path: string
  /** A merge patch, or undefined for no change. */
  readonly change: object | undefined
}

/** Debounces typing. */
const DEBOUNCE_MS = 250

export function PatchPreview({ path, change }: PatchPreviewProps) {
  const [messages, setMessages] = useState<readonly string[]>([])
  const text = JSON.stringify(change)
  useEffect(() => {
    setMessages([])
    if (change === undefined) return
    let isOver = false
    const runDryRun = async (): Promise<void> => {
      const { warnings } = await patch(path, change, { dryRun: true }).catch((error: unknown) => {
        if (error instanceof RequestError) return { warnings: [error.message] }
        throw error
      })
      if (!isOver) setMessages(warnings)
    }
    const timer = setTimeout(() => void runDryRun(), DEBOUNCE_MS)
    return () => {
      isOver = true
      clearTimeout(timer)
    }
  }, [path, text])
  return (
    <div role="status">
      {messages.map((sentence) => (
        <p key={sentence}>{sentence}</p>
      ))}
    </div>
  )
}
