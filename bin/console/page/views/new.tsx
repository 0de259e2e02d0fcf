/** Applies pasted or dropped multi-document YAML, or a systemd unit file. */
import { useState } from 'preact/hooks'
import { isUnitFile, unitOfFile } from '../../../../lib/domain/manifests/unit-file.ts'
import { decodeText } from '../../../../lib/encoding/text-encoding.ts'
import { toYaml } from '../../../../lib/encoding/yaml.ts'
import { Confirm } from '../components/confirm.tsx'
import { pluralize } from '../components/indicators.tsx'
import { Title } from '../components/shell.tsx'
import { applyAll, type Step } from '../editor/apply.ts'
import { Diff } from '../editor/diff.tsx'
import { useDraft } from '../editor/draft.ts'
import type { ParsedManifest } from '../editor/manifest.ts'
import { TextEditor } from '../editor/text-editor.tsx'

interface Ready {
  readonly objects: readonly ParsedManifest[]
  readonly steps: readonly Step[]
}

function useApplying() {
  const [file, setFile] = useState('')
  const [saved, setSaved] = useState('')
  const draft = useDraft('the new objects', saved, file)
  const [failure, setFailure] = useState<string>()
  const [ready, setReady] = useState<Ready>()
  const [done, setDone] = useState<readonly Step[]>([])
  const loadFiles = async (files: readonly File[]): Promise<void> => {
    try {
      const { name, text } = await readFiles(files)
      setFile(name)
      draft.write(text)
      setFailure(undefined)
    } catch (error) {
      setFailure((error as Error).message)
    }
  }
  const check = async (): Promise<void> => {
    const { objects, marks } = draft.read()
    setDone([])
    setFailure(objects.length + marks.length === 0 ? 'Paste or drop a file first.' : undefined)
    if (marks.length > 0 || objects.length === 0) return
    const steps = await applyAll(objects, { dryRun: true })
    if (steps.some(({ isRefused }) => isRefused)) draft.mark(steps.flatMap((step) => step.marks))
    else setReady({ objects, steps })
  }
  const apply = async (objects: readonly ParsedManifest[]): Promise<void> => {
    const steps = await applyAll(objects, { dryRun: false })
    setDone(steps)
    if (!steps.some(({ isRefused }) => isRefused)) setSaved(draft.text)
  }
  return {
    draft,
    file,
    setFile,
    failure,
    ready,
    done,
    take: loadFiles,
    check,
    apply,
    cancel: () => setReady(undefined),
  }
}

export function New() {
  const { draft, file, setFile, failure, ready, done, take, check, apply, cancel } = useApplying()
  return (
    <>
      <Title title="Apply a file">
        <button type="button" class="main" onClick={() => void check()}>
          Preview changes
        </button>
      </Title>
      <Source text={draft.text} file={file} setFile={setFile} loadFiles={take} />
      <div role="status">
        {failure && <p class="failure">{failure}</p>}
        <Steps steps={done} />
      </div>
      <TextEditor
        label="YAML or a unit file"
        text={draft.text}
        marks={draft.marks}
        onText={draft.write}
        onFiles={take}
      />
      {ready && (
        <Confirm
          action={`Apply ${pluralize(ready.objects.length, 'object')}`}
          run={() => apply(ready.objects)}
          close={cancel}
        >
          <Steps steps={ready.steps} />
        </Confirm>
      )}
    </>
  )
}

interface SourceProps {
  readonly text: string
  readonly file: string
  setFile(name: string): void
  loadFiles(files: readonly File[]): Promise<void>
}

function Source({ text, file, setFile, loadFiles }: SourceProps) {
  return (
    <div class="bar">
      <label>
        Paste or drop YAML or a systemd unit file below, or choose files:{' '}
        <input
          type="file"
          multiple
          onChange={({ currentTarget }) => void loadFiles([...(currentTarget.files ?? [])])}
        />
      </label>
      {isUnitFile(text) && (
        <label>
          Unit name:{' '}
          <input
            value={file}
            placeholder="web.service"
            autocomplete="off"
            onInput={({ currentTarget }) => setFile(currentTarget.value.trim())}
          />
        </label>
      )}
    </div>
  )
}

function Steps({ steps }: { readonly steps: readonly Step[] }) {
  return (
    <ul class="steps">
      {steps.map(({ name, outcome, isRefused, href, before, after, warnings }) => (
        <li key={name}>
          {href ? <a href={href}>{name}</a> : name}: <span class={isRefused ? 'failure' : undefined}>{outcome}</span>
          {warnings.map((warning) => (
            <p class="warning" key={warning}>
              {warning}
            </p>
          ))}
          {before && after && <Diff before={before} after={after} />}
        </li>
      ))}
    </ul>
  )
}

interface DroppedFile {
  /** Supplies the name of a single unit file. */
  readonly name: string
  readonly text: string
}

/** The server's request size limit. */
const MAX_BYTES = 3 * 1024 * 1024

/**
 * Reads dropped or selected files into the editor. Joins multiple files, including unit files, into one multi-document
 * YAML text. Errors name the file.
 */
async function readFiles(files: readonly File[]): Promise<DroppedFile> {
  const read = await Promise.all(files.map(readFile))
  const [first = { name: '', text: '' }] = read
  if (read.length < 2) return first
  return { name: '', text: read.map(asDocuments).join('---\n') }
}

async function readFile(file: File): Promise<DroppedFile> {
  if (file.size > MAX_BYTES) throw new Error(`${file.name} exceeds the 3 MiB size limit`)
  try {
    return { name: file.name, text: decodeText(new Uint8Array(await file.arrayBuffer())) }
  } catch (error) {
    throw new Error(`${file.name}: ${(error as Error).message}`)
  }
}

function asDocuments({ name, text }: DroppedFile): string {
  if (isUnitFile(text)) return toYaml(unitOfFile(name, text, []))
  return text.endsWith('\n') ? text : `${text}\n`
}
