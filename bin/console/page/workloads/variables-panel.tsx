/** The variables of a workload's containers. Values from Secrets are shown on request, to users who may read them. */
import { useState } from 'preact/hooks'
import { CONFIG_MAPS, objectPath, SECRETS } from '../../../../lib/client/resources.ts'
import { ObjectLink } from '../components/explanation.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import { call } from '../data/api.ts'
import { useLoaded } from '../data/loaded.ts'
import { isPermitted } from '../data/permissions.ts'
import { decodeSecretValue } from '../editor/secret-values.tsx'
import { type Container, listSources, listVariables, type Source, sourceKey, type Variable } from './variables.ts'
import { podSpecOf, type Workload } from './workloads.ts'

type Values = Readonly<Record<string, string>>

const TYPES = { Secret: SECRETS, ConfigMap: CONFIG_MAPS }
const MAX_ROWS = 500

export function VariablesPanel({ workload }: { readonly workload: Workload }) {
  const { namespace } = workload.metadata
  const [areSecretsShown, setSecretsShown] = useState(false)
  const containers = (podSpecOf(workload)?.containers ?? []) as readonly Container[]
  const readable = listSources(containers).filter(({ kind, name }) =>
    isPermitted({ verb: 'get', group: '', resource: TYPES[kind].plural, namespace, name }),
  )
  const { value: contents } = useLoaded(
    (signal) => readSources(readable, namespace, signal),
    [namespace, readable.map(sourceKey).join()],
  )
  const formatValue = ({ value, source }: Variable) => {
    if (value === undefined) return <span class="muted">(not available)</span>
    return source?.kind === 'Secret' && !areSecretsShown ? <span class="muted">(hidden)</span> : <code>{value}</code>
  }
  const rows = containers.flatMap((container) =>
    listVariables(container, (source) => contents?.get(sourceKey(source))).map((variable) => [
      containers.length > 1 ? `${container.name}: ${variable.name}` : variable.name,
      formatValue(variable),
      variable.source && <ObjectLink object={{ ...variable.source, namespace }} />,
    ]),
  )
  const toggle = readable.some(({ kind }) => kind === 'Secret') && (
    <button type="button" aria-expanded={areSecretsShown} onClick={() => setSecretsShown(!areSecretsShown)}>
      {areSecretsShown ? 'Hide the values' : 'Show the values'}
    </button>
  )
  return (
    <Panel title="Variables" aside={toggle}>
      <div class="variables">
        <Grid columns={['Name', 'Value', 'Source']} rows={rows} maxRows={MAX_ROWS} empty="No variables are set." />
      </div>
    </Panel>
  )
}

/** By `sourceKey`. A source that is missing has no values. */
async function readSources(
  sources: readonly Source[],
  namespace: string | undefined,
  signal: AbortSignal,
): Promise<Map<string, Values | undefined>> {
  const read = async ({ kind, name }: Source): Promise<Values> => {
    const { value } = await call<{ data?: Values }>('GET', objectPath(TYPES[kind], name, namespace), { signal })
    const { data = {} } = value
    if (kind === 'ConfigMap') return data
    return Object.fromEntries(Object.entries(data).map(([key, base64]) => [key, decodeSecretValue(base64)]))
  }
  const entries = sources.map(async (source) => [sourceKey(source), await read(source).catch(() => undefined)] as const)
  return new Map(await Promise.all(entries))
}
