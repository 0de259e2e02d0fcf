/** Renders the diagnosis that `flotilla why` prints. */
import type { ComponentChildren } from 'preact'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { type Assessment, type Cause, CONTROL_PLANE, type ObjectRef } from '../../../../lib/domain/diagnosis/report.ts'
import { useAssessment, useEvidence, usePlacement } from '../data/diagnosis.ts'
import { useThrottled } from '../data/throttle.ts'
import { availabilityState, type Tone } from '../format/states.ts'
import { sanitizeLine } from '../format/text.ts'
import { Ago, inLocalTimes } from '../format/times.tsx'
import { hrefOfObject } from '../hrefs.ts'
import { ALL_KINDS, groupOf } from '../kinds.ts'
import { Shape } from './indicators.tsx'
import { NextSteps } from './next-steps.tsx'

const TONES: Readonly<Record<Assessment['tone'], Tone>> = { good: 'well', warn: 'warning', bad: 'broken' }
const MAX_LINE_LENGTH = 2_000

interface ExplanationProps {
  readonly object: Pick<ApiObject, 'apiVersion' | 'kind' | 'metadata'>
  /** Renders nothing for a healthy object, because most kinds have no checks to report on. */
  readonly hidesWhenHealthy?: boolean
  readonly children?: ComponentChildren
}

export function Explanation({ object: { apiVersion, kind, metadata }, hidesWhenHealthy, children }: ExplanationProps) {
  const { name, namespace, resourceVersion } = metadata
  const { value, failure } = useAssessment(
    { kind, group: groupOf(apiVersion), namespace, name },
    useThrottled(resourceVersion),
  )
  const placement = usePlacement(value?.cause)
  if (hidesWhenHealthy && (value === undefined || value.tone === 'good')) return null
  if (value === undefined)
    return <p class="panel why muted">{failure === undefined ? 'Loading' : `The diagnosis failed: ${failure}`}</p>
  const { verdict, cause = value.waitingFor } = value
  const isOwnCause = cause?.object.name === name && cause.object.kind === kind
  const { because, next } = placement ?? value
  const tone = value.health === 'progressing' ? 'working' : (availabilityState(value)?.tone ?? TONES[value.tone])
  return (
    <section class={`panel why is-${tone}`} aria-label="Why">
      <p>
        <Shape tone={tone} />{' '}
        <strong>
          {name} {inLocalTimes(verdict)}
        </strong>
      </p>
      {cause && (
        <p>
          {value.cause ? 'Root cause: ' : 'In progress: '}
          {!isOwnCause && <ObjectLink object={cause.object} />}
          {!isOwnCause && ': '}
          {sanitizeLine(inLocalTimes(cause.message), MAX_LINE_LENGTH)}
        </p>
      )}
      {cause && <Evidence cause={cause} />}
      {isStabilizing(value) && <p class="muted">It has just started, and must keep running before it counts as up.</p>}
      <ul>
        {because.map((fact) => (
          <li key={fact} class={fact.startsWith(' ') ? 'is-part' : ''}>
            {sanitizeLine(inLocalTimes(fact), MAX_LINE_LENGTH)}
          </li>
        ))}
      </ul>
      {next.length > 0 && <NextSteps lines={next} />}
      {children && <div class="bar">{children}</div>}
    </section>
  )
}

/** Without the age of every run, a single assessment cannot tell how long the object has been up. */
function isStabilizing({ startup }: Assessment): boolean {
  return startup?.state === 'stabilizing' && startup.runs.every(({ ageMs }) => ageMs !== undefined)
}

export function Evidence({ cause }: { readonly cause: Cause }) {
  const { log = [], change } = useEvidence(cause) ?? {}
  return (
    <>
      {log.length > 0 && <pre class="excerpt">{log.map((line) => sanitizeLine(line)).join('\n')}</pre>}
      {change && change.action !== 'Created' && (
        <p class="muted">
          Last change: <ObjectLink object={change.object} show="history" /> {change.action.toLowerCase()}
          {change.user && ` by ${sanitizeLine(change.user)}`}
          {change.summary && `: ${sanitizeLine(change.summary)}`} · <Ago atMs={Date.parse(change.time)} />
        </p>
      )}
    </>
  )
}

/** Undefined for a control plane check, which has no page. */
export function hrefOfRef(object: ObjectRef, show?: string): string | undefined {
  const { kind, group = ALL_KINDS.find((known) => known.kind === kind)?.group ?? '' } = object
  return kind === CONTROL_PLANE ? undefined : hrefOfObject({ kind, group }, object, show)
}

/** `Deployment shop/web`. The namespace `default` is omitted. */
export function ObjectLink({ object, show }: { readonly object: ObjectRef; readonly show?: string | undefined }) {
  const { kind, namespace, name } = object
  const href = hrefOfRef(object, show)
  if (href === undefined) return <>Control plane {name}</>
  return (
    <>
      <span class="kind">{kind}</span>{' '}
      <a href={href}>{namespace && namespace !== 'default' ? `${namespace}/${name}` : name}</a>
    </>
  )
}
