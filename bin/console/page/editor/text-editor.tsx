/** Text area with line numbers and error markers. */
import { useRef } from 'preact/hooks'
import type { Mark } from './manifest.ts'

interface TextEditorProps {
  /** Accessible name. */
  readonly label: string
  readonly text: string
  readonly marks: readonly Mark[]
  onText(text: string): void
  /** Receives dropped files. */
  onFiles?(files: readonly File[]): Promise<void>
}

/** Longer lines scroll inside the text area. */
const MAX_COLUMNS = 1_000

export function TextEditor({ label, text, marks, onText, onFiles }: TextEditorProps) {
  const area = useRef<HTMLTextAreaElement>(null)
  const lines = text.split('\n')
  const longest = lines.reduce((most, line) => Math.max(most, line.length), 0)
  const drop = (event: DragEvent): void => {
    const files = [...(event.dataTransfer?.files ?? [])]
    if (files.length === 0 || onFiles === undefined) return
    event.preventDefault()
    void onFiles(files)
  }
  return (
    <>
      {/* biome-ignore lint/a11y/noStaticElementInteractions: the file input is the keyboard alternative */}
      <div class="editor" onDragOver={(event) => onFiles && event.preventDefault()} onDrop={drop}>
        <div class="numbers" aria-hidden="true">
          {numbersOf(lines.length)}
          {marks.map(({ line, message }) => (
            <span key={`${line} ${message}`} class="wrong" title={message} style={{ top: `${(line - 1) * LINE_PX}px` }}>
              × {line}
            </span>
          ))}
        </div>
        <textarea
          ref={area}
          aria-label={label}
          aria-invalid={marks.length > 0}
          aria-describedby="mistakes"
          rows={lines.length + 1}
          cols={Math.min(longest + 2, MAX_COLUMNS)}
          wrap="off"
          spellcheck={false}
          autocomplete="off"
          value={text}
          onInput={({ currentTarget }) => onText(currentTarget.value)}
          onKeyDown={keepIndent}
        />
      </div>
      <div id="mistakes" role="status">
        <ul class="mistakes">
          {marks.map(({ line, message }) => (
            <li key={`${line} ${message}`}>
              <button type="button" onClick={() => area.current && showLine(area.current, line)}>
                line {line}
              </button>{' '}
              {message}
            </li>
          ))}
        </ul>
      </div>
    </>
  )
}

/** Auto-indents a new line. execCommand keeps the edit in the browser's undo history. */
function keepIndent(event: KeyboardEvent): void {
  const { value, selectionStart } = event.currentTarget as HTMLTextAreaElement
  const line = value.slice(0, selectionStart).split('\n').at(-1) ?? ''
  const indent = line.slice(0, line.length - line.trimStart().length)
  if (event.key !== 'Enter' || event.isComposing || event.ctrlKey || event.metaKey || indent === '') return
  if (document.execCommand('insertText', false, `\n${indent}`)) event.preventDefault()
}

/** Must match the stylesheet. */
const LINE_PX = 20

function numbersOf(lines: number): string {
  return Array.from({ length: lines }, (_, at) => at + 1).join('\n')
}

function showLine(area: HTMLTextAreaElement, line: number): void {
  const lines = area.value.split('\n')
  const start = lines.slice(0, line - 1).reduce((sum, { length }) => sum + length + 1, 0)
  area.focus()
  area.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0))
}
