/** What the loss of a machine would do, as `flotilla simulate failure` prints it. */
import { describeImpact, SIMULATION_PATH, type SimulationReport } from '../../../../lib/domain/workloads/simulation.ts'
import { Facts, Panel } from '../components/panels.tsx'
import { call } from '../data/api.ts'
import { useLoaded } from '../data/loaded.ts'

/** Simulates again when `inputs` change. */
export function FailurePanel({ name, inputs }: { readonly name: string; readonly inputs: readonly unknown[] }) {
  const body = { scenario: 'failure', machines: [name] }
  const loaded = useLoaded(() => call<SimulationReport>('POST', SIMULATION_PATH, { body }), [name, ...inputs])
  const [impact] = loaded.value?.value.results ?? []
  const toRows = (lines: readonly string[]) => lines.map((line) => <div key={line}>{line}</div>)
  const sections = impact ? describeImpact(impact).map(([heading, lines]) => [heading, toRows(lines)]) : []
  return (
    <Panel title="If this machine fails">
      <p>{loaded.failure ?? (impact ? `${impact.ok ? 'Nothing' : 'Something'} would stay down.` : 'Simulating…')}</p>
      <Facts facts={Object.fromEntries(sections)} />
    </Panel>
  )
}
