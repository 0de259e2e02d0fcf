/** Network view: Services, port lookup and the overlay network. */

import { useMemo } from 'preact/hooks'
import type { EndpointSlice, Service as ServiceObject } from '../../../../crds/kubernetes/index.ts'
import { SERVICE_NAME_LABEL } from '../../../../crds/kubernetes/well-known-keys.ts'
import type { Subnet } from '../../../../crds/subnet/subnet.ts'
import { collectionPath, ENDPOINT_SLICES } from '../../../../lib/client/resources.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { listReadyEndpoints } from '../../../../lib/domain/diagnosis/report.ts'
import { activeBackend } from '../../../../lib/domain/network/backend.ts'
import { NAME, NAMESPACE } from '../components/columns.tsx'
import { Empty, formatCount, StateMark } from '../components/indicators.tsx'
import { NamespacePicker } from '../components/namespace-picker.tsx'
import { PortListeners } from '../components/port-listeners.tsx'
import { Title } from '../components/shell.tsx'
import { type Column, Table } from '../components/table.tsx'
import { namespaceFor } from '../data/namespace.ts'
import { useObjects } from '../data/objects.ts'
import { KINDS } from '../kinds.ts'
import { currentRoute, hrefOf, setQueryParams } from '../router.ts'
import { parsePortQuery } from '../workloads/ports.ts'
import { Service } from './service.tsx'

export function Network() {
  const [, namespace, name] = currentRoute.value.path
  if (namespace === undefined || name === undefined) return <All />
  return <Service key={`${namespace}/${name}`} namespace={namespace} name={name} />
}

function All() {
  const text = currentRoute.value.query.get('port') ?? ''
  const port = parsePortQuery(text)
  return (
    <>
      <Title title="Services" />
      <div class="bar filters">
        <label class="field grow">
          Find listeners on port{' '}
          <input
            type="search"
            inputMode="numeric"
            size={6}
            placeholder="8080"
            value={text}
            onInput={({ currentTarget }) => setQueryParams({ port: currentTarget.value })}
          />
        </label>
        <NamespacePicker namespace={namespaceFor(KINDS.service)} />
      </div>
      {port !== undefined && <PortListeners port={port} />}
      <Services />
      <Overlay />
    </>
  )
}

function Services() {
  const namespace = namespaceFor(KINDS.service)
  const { items: services, error } = useObjects<ServiceObject>(collectionPath(KINDS.service, namespace))
  const { items: slices = [] } = useObjects<EndpointSlice>(collectionPath(ENDPOINT_SLICES, namespace))
  const byKey = useMemo(() => new Map(services?.map((service) => [keyOf(service), service])), [services])
  const ready = useMemo(() => countsOf(slices), [slices])
  if (services?.length === 0)
    return (
      <Empty commands={error ? [] : ['kubectl expose deployment web --port=80']}>
        {error?.message ?? 'No Services yet. To create one, run:'}
      </Empty>
    )
  const columns: readonly Column[] = [
    NAME,
    NAMESPACE,
    { title: 'Type', class: 'medium', cell: (key) => byKey.get(key)?.spec.type },
    { title: 'Address', class: 'medium', cell: (key) => addressOf(byKey.get(key)) },
    { title: 'Ports', class: 'medium', cell: (key) => portsOf(byKey.get(key)) },
    { title: 'Endpoints', class: 'word', cell: (key) => <Endpoints count={ready.get(key) ?? 0} /> },
  ]
  return (
    <Table
      label="Services"
      keys={[...byKey.keys()]}
      columns={columns}
      href={(key) => hrefOf('network', ...key.split('/'))}
    />
  )
}

function keyOf({ metadata: { namespace = 'default', name } }: ServiceObject): string {
  return `${namespace}/${name}`
}

function countsOf(slices: readonly EndpointSlice[]): ReadonlyMap<string, number> {
  const byService = new Map<string, Set<string>>()
  for (const slice of slices) {
    const key = `${slice.metadata.namespace}/${slice.metadata.labels?.[SERVICE_NAME_LABEL]}`
    const known = byService.get(key) ?? new Set()
    byService.set(key, known)
    for (const { address } of listReadyEndpoints([slice])) known.add(address)
  }
  return new Map([...byService].map(([key, addresses]) => [key, addresses.size]))
}

function addressOf(service: ServiceObject | undefined): string {
  const { type, clusterIP, externalName, externalIPs = [] } = service?.spec ?? {}
  if (type === 'ExternalName') return externalName ?? ''
  return [clusterIP === 'None' ? 'None (headless)' : clusterIP, ...externalIPs].filter(Boolean).join(', ')
}

function portsOf(service: ServiceObject | undefined): string {
  return (service?.spec.ports ?? []).map(({ port, nodePort }) => (nodePort ? `${port}:${nodePort}` : port)).join(', ')
}

function Endpoints({ count }: { readonly count: number }) {
  return count > 0 ? formatCount(count) : <StateMark state={{ label: 'none', tone: 'warning' }} />
}

const MAX_SHOWN = 20

/** The overlay's CIDR, and the machines whose subnet is not ready. */
function Overlay() {
  const { items = [], error } = useObjects<Subnet>('/apis/flotilla.dev/v1/subnets')
  const root = items.find(({ spec }) => spec.parent === undefined)
  const leases = items.filter(({ spec }) => spec.machineName !== undefined)
  const notReady = leases.filter(({ status }) => findCondition(status?.conditions, 'Ready')?.status !== 'True')
  if (error) return null
  return (
    <section class="panel" aria-labelledby="overlay">
      <h2 id="overlay">Overlay network</h2>
      {root ? (
        <p>
          {root.spec.cidr} over {activeBackend(root).type}; {formatCount(leases.length - notReady.length)} of{' '}
          {formatCount(leases.length)} machine subnets are ready.
        </p>
      ) : (
        <p class="muted">No overlay network is configured. Pods and units can reach only those on the same machine.</p>
      )}
      <ul>
        {notReady.slice(0, MAX_SHOWN).map(({ metadata, spec, status }) => (
          <li key={metadata.name}>
            <a href={hrefOf('machines', spec.machineName ?? '')}>{spec.machineName}</a> {spec.cidr}:{' '}
            {findCondition(status?.conditions, 'Ready')?.message ?? 'no status reported yet'}
          </li>
        ))}
      </ul>
    </section>
  )
}
