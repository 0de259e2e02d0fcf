/** An application's workloads, each with the addresses of its Services and Ingresses. */
import type { ComponentChildren } from 'preact'
import type { Pod, Service } from '../../../../crds/kubernetes/index.ts'
import { collectionPath } from '../../../../lib/client/resources.ts'
import type { Problem } from '../../../../lib/domain/diagnosis/report.ts'
import { abbreviateList } from '../../../../lib/util/text.ts'
import { StateMark } from '../components/indicators.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import { type Objects, useObjects } from '../data/objects.ts'
import { isPermitted } from '../data/permissions.ts'
import type { State } from '../format/states.ts'
import { keepPeriod } from '../history/period-picker.tsx'
import { hrefOfObject } from '../hrefs.ts'
import { KINDS, WORKLOAD_KINDS } from '../kinds.ts'
import { RouteUrl } from '../objects/ingress.tsx'
import { type Ingress, listRoutes, type Route } from '../objects/ingress-routes.ts'
import { RolloutActions } from '../workloads/rollout-actions.tsx'
import { StopActions } from '../workloads/stop-actions.tsx'
import { statesOfProblems } from '../workloads/summaries.ts'
import { useTerminalPods, WorkloadTerminal } from '../workloads/workload-terminal.tsx'
import { imagesOf, progressOf, shortImagesOf, type Workload } from '../workloads/workloads.ts'
import { listAddresses, selects } from './addresses.ts'

const COLUMNS = ['Name', 'State', 'Image', 'Addresses', '']
const MAX_PORTS = 3

interface ServicesPanelProps {
  readonly namespace: string
  readonly workloads: Objects<Workload>
  readonly problems: readonly Problem[]
}

export function ServicesPanel({ namespace, workloads, problems }: ServicesPanelProps) {
  const services = useObjects<Service>(collectionPath(KINDS.service, namespace))
  const ingresses = useObjects<Ingress>(collectionPath(KINDS.ingress, namespace))
  const pods = useTerminalPods(namespace)
  const routes = ingresses.items?.flatMap(listRoutes) ?? []
  const failed = statesOfProblems(problems)
  const workloadRows = (workloads.items ?? []).map((workload) => {
    const own = services.items?.filter((service) => selects(service, workload)) ?? []
    const failure = failed.get(`${namespace}/${workload.metadata.name}/${workload.kind}`)
    return workloadCells(workload, pods, failure, <Addresses services={own} routes={routes} />)
  })
  // These lead to units, to single pods or out of the fleet.
  const otherRows = (services.items ?? [])
    .filter((service) => workloads.items?.every((workload) => !selects(service, workload)))
    .map((service) => [
      <Name key="name" href={hrefOfObject(KINDS.service, service.metadata)} object={service} />,
      null,
      null,
      <Addresses key="addresses" services={[service]} routes={routes} />,
      null,
    ])
  const error = workloads.error ?? services.error ?? ingresses.error
  return (
    <Panel title="Services">
      <div class="app-table">
        <Grid
          columns={COLUMNS}
          rows={[...workloadRows, ...otherRows]}
          empty={workloads.items ? 'No workloads.' : 'Loading'}
        />
      </div>
      {error && <p class="warning">This list may be incomplete: {error.message}</p>}
    </Panel>
  )
}

function workloadCells(
  workload: Workload,
  pods: readonly Pod[],
  failure: State | undefined,
  addresses: ComponentChildren,
): ComponentChildren[] {
  const { kind, metadata } = workload
  const type = WORKLOAD_KINDS.find((each) => each.kind === kind) ?? KINDS.deployment
  const { state, text } = progressOf(workload)
  const mayReadLogs = isPermitted({ verb: 'get', group: '', resource: 'pods/log', namespace: metadata.namespace })
  return [
    <Name key="name" href={keepPeriod(hrefOfObject(type, metadata))} object={workload} />,
    <span key="state">
      <StateMark state={failure ?? state} /> <small>{text}</small>
    </span>,
    <span key="images" title={imagesOf(workload)}>
      {shortImagesOf(workload)}
    </span>,
    addresses,
    // The key keeps an open dialog from passing to another workload when the rows shift.
    <div key={metadata.uid} class="bar">
      {mayReadLogs && (
        <a class="button" href={keepPeriod(hrefOfObject(type, metadata, 'logs'))}>
          Logs
        </a>
      )}
      <WorkloadTerminal workload={workload} pods={pods} />
      <StopActions type={type} workload={workload} />
      <RolloutActions type={type} workload={workload} />
    </div>,
  ]
}

function Name({ href, object }: { readonly href: string; readonly object: Workload | Service }) {
  return (
    <>
      <a href={href}>{object.metadata.name}</a> <small>{object.kind}</small>
    </>
  )
}

function Addresses({ services, routes }: { readonly services: readonly Service[]; readonly routes: readonly Route[] }) {
  if (services.length === 0) return null
  const ownRoutes = routes.filter(({ backend }) =>
    services.some(({ metadata }) => metadata.name === backend.service?.name),
  )
  return (
    <ul class="addresses">
      {ownRoutes.map((route, index) => (
        <li key={index}>
          <RouteUrl route={route} />
        </li>
      ))}
      {services.map((service) => (
        <li key={service.metadata.name}>
          <a class="muted" href={hrefOfObject(KINDS.service, service.metadata)}>
            {abbreviateList(listAddresses(service), MAX_PORTS)}
          </a>
        </li>
      ))}
    </ul>
  )
}
