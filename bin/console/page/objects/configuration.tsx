/** The keys and values of a ConfigMap or Secret. A Secret's values are shown one at a time, on request. */
import { useState } from 'preact/hooks'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { Panel } from '../components/panels.tsx'
import { readable } from '../editor/secret-values.tsx'
import { Metadata } from './metadata.tsx'
import { isSecret } from './secrets.ts'
import { UsedBy } from './used-by.tsx'

interface Configuration {
  readonly type?: string
  readonly immutable?: boolean
  readonly data?: Readonly<Record<string, string>>
  readonly binaryData?: Readonly<Record<string, string>>
}

export function ConfigurationSummary({ object }: { readonly object: ApiObject }) {
  const { type, immutable, data = {}, binaryData = {} } = object as Configuration
  const entries = [...Object.entries(data), ...Object.entries(binaryData).map(([key, value]) => [key, readable(value)])]
  return (
    <>
      <Panel title="Data">
        {entries.length === 0 && <p class="muted">No keys.</p>}
        {entries.map(([name = '', value = '']) => (
          <Entry key={name} name={name} value={value} isSensitive={isSecret(object)} />
        ))}
      </Panel>
      <UsedBy object={object} />
      <Metadata object={object} facts={{ Type: type, Immutable: immutable && 'yes' }} />
    </>
  )
}

interface EntryProps {
  readonly name: string
  /** Base64-encoded if it is sensitive. */
  readonly value: string
  readonly isSensitive: boolean
}

function Entry({ name, value, isSensitive }: EntryProps) {
  const [isRevealed, setRevealed] = useState(false)
  const verb = isRevealed ? 'Hide' : 'Show'
  return (
    <div class="entry">
      <div class="bar">
        <h3 class="grow mono">{name}</h3>
        {isSensitive && (
          <button type="button" aria-label={`${verb} ${name}`} onClick={() => setRevealed(!isRevealed)}>
            {verb}
          </button>
        )}
      </div>
      <pre class="excerpt">{isSensitive ? (isRevealed ? readable(value) : '••••••••') : value}</pre>
    </div>
  )
}
