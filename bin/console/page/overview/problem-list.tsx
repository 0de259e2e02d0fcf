/** The problems that the diagnosis reports, each with its root cause and its most likely fix. */
import type { Cause, FleetReport, Notice, Problem } from '../../../../lib/domain/diagnosis/report.ts'
import { Actions } from '../components/actions.tsx'
import { Evidence, hrefOfRef, ObjectLink } from '../components/explanation.tsx'
import { formatCount, Shape } from '../components/indicators.tsx'
import { StepActions } from '../components/next-steps.tsx'
import { Panel } from '../components/panels.tsx'
import { usePlacement } from '../data/diagnosis.ts'
import { availabilityState, type Tone } from '../format/states.ts'
import { sanitizeLine } from '../format/text.ts'
import { Ago, inLocalTimes } from '../format/times.tsx'
import { currentRoute, hrefOf } from '../router.ts'
import { restart } from '../units/restart.ts'

/** Logs and history cost several requests, so only the first problems load them. */
const DETAILED = 10
/** Finding a scheduling fix scans the whole fleet. The overview does that for one problem, and only in a small fleet. */
const MAX_MACHINES_FOR_FIX = 100

export function ProblemList({ report, isExpanded }: { readonly report: FleetReport; readonly isExpanded: boolean }) {
  const { problems, problemCount } = report
  if (problemCount === 0) return null
  const isSmall = report.machines.total <= MAX_MACHINES_FOR_FIX
  const fixable = isSmall ? problems.find(({ cause }) => cause.reason === 'Unschedulable') : undefined
  const more = `${formatCount(problemCount - problems.length)} more`
  return (
    <section aria-label="Problems" class="panel problems">
      <ul>
        {problems.map((problem, at) => (
          <Line
            key={JSON.stringify([problem.object, problem.cause.reason, problem.cause.related])}
            problem={problem}
            isDetailed={at < DETAILED}
            offersFix={problem === fixable}
          />
        ))}
        {problemCount > problems.length && (
          <li>
            {isExpanded ? (
              `and ${more}`
            ) : (
              <a href={hrefOf(...currentRoute.value.path, { problems: 'all' })}>Show {more}</a>
            )}
          </li>
        )}
      </ul>
    </section>
  )
}

interface LineProps {
  readonly problem: Problem
  readonly isDetailed: boolean
  readonly offersFix: boolean
}

function Line({ problem, isDetailed, offersFix }: LineProps) {
  const { object, summary, cause } = problem
  const placement = usePlacement(offersFix ? cause : undefined)
  const isOwnCause = cause.object.kind === object.kind && cause.object.name === object.name
  const machine = cause.machine && cause.object.kind !== 'Machine' ? ` on ${cause.machine}` : ''
  const href = hrefOfRef(cause.object)
  const next = cause.logPath ? 'Log' : 'Why'
  const state = availabilityState(problem)
  return (
    <li>
      <Shape tone={state?.tone ?? 'broken'} />
      <div class="grow">
        <p class="headline">
          {state && <strong class={state.tone}>{state.label}: </strong>}
          <ObjectLink object={object} /> {sanitizeLine(inLocalTimes(summary))}
          {isOwnCause && !summary.includes(machine) && machine}
          {cause.since && (
            <span class="muted">
              {' · '}
              <Ago atMs={Date.parse(cause.since)} />
            </span>
          )}
        </p>
        <p class="muted">
          {!isOwnCause && <ObjectLink object={cause.object} />}
          {!isOwnCause && `${machine}: `}
          {sanitizeLine(inLocalTimes(cause.message))}
        </p>
        {isDetailed && <Evidence cause={cause} />}
      </div>
      <div class="bar">
        <StepActions lines={placement?.next} />
        {isRestartable(cause) && <Actions actions={[restart(cause.object.name)]} />}
        {href && (
          <a class="button" href={href} aria-label={`${next}: ${cause.object.name}`}>
            {next}
          </a>
        )}
      </div>
    </li>
  )
}

function isRestartable({ object, reason }: Cause): boolean {
  return object.kind === 'Unit' && (reason === 'Failed' || reason === 'CrashLoop')
}

interface NoticesProps {
  readonly title: string
  readonly tone: Tone
  readonly notices: readonly Notice[]
}

const MAX_NOTICES = 8

export function Notices({ title, tone, notices }: NoticesProps) {
  if (notices.length === 0) return null
  return (
    <Panel title={title}>
      <ul class="entries">
        {notices.slice(0, MAX_NOTICES).map(({ object, message }, at) => (
          <li key={at}>
            <Shape tone={tone} />
            <p class="grow">
              <ObjectLink object={object} /> {sanitizeLine(inLocalTimes(message))}
            </p>
          </li>
        ))}
        {notices.length > MAX_NOTICES && <li class="muted">and more; “flotilla status” lists them</li>}
      </ul>
    </Panel>
  )
}
