/** Editor state: debounced validation, and protection against leaving with unsaved changes. */
import { useEffect, useState } from 'preact/hooks'
import { unsaved } from '../router.ts'
import { type Mark, type ParseResult, readManifest } from './manifest.ts'

const PAUSE_MS = 200

export interface Draft {
  readonly text: string
  readonly marks: readonly Mark[]
  write(text: string): void
  /** Parses the text immediately and marks its errors. */
  read(): ParseResult
  /** Shows errors from the server until the next edit. */
  mark(marks: readonly Mark[]): void
}

/** `name` appears in the unsaved-changes prompt. `saved` is the stored text. `file` names a systemd unit file. */
export function useDraft(name: string, saved: string, file = ''): Draft {
  const [text, setText] = useState(saved)
  const [marks, setMarks] = useState<readonly Mark[]>([])
  const [refused, setRefused] = useState<{ readonly text: string; readonly marks: readonly Mark[] }>()
  const isChanged = text !== saved
  useEffect(() => setText(saved), [saved])
  useEffect(() => {
    const pause = setTimeout(() => setMarks(readManifest(text, file).marks), PAUSE_MS)
    return () => clearTimeout(pause)
  }, [text, file])
  useEffect(() => {
    unsaved.value = isChanged ? name : undefined
    return () => {
      unsaved.value = undefined
    }
  }, [isChanged, name])
  const read = (): ParseResult => {
    const reading = readManifest(text, file)
    setMarks(reading.marks)
    return reading
  }
  return {
    text,
    marks: refused?.text === text ? refused.marks : marks,
    write: setText,
    read,
    mark: (found) => setRefused({ text, marks: found }),
  }
}
