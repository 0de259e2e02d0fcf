/** The list of problems, each with its most likely fix. */
import { Actions } from '../components/actions.tsx'
import { formatCount, StateMark } from '../components/indicators.tsx'
import type { Feed } from '../data/feed.ts'
import { BY_STATE, type ListName } from '../data/lists.ts'
import { sanitizeLine } from '../format/text.ts'
import { Ago, timeOfAge } from '../format/times.tsx'
import { useDetails } from '../overview/problem-details.ts'
import { brokenStates, describeProblem, type Problem, type Problems } from '../overview/problems.ts'
import { hrefOf } from '../router.ts'
import { restart } from '../units/restart.ts'
import { actionForFix } from '../units/scheduling-fixes.ts'

type Lists = Readonly<Record<ListName, Feed>>

interface ProblemListProps {
  readonly troubles: Problems
  readonly lists: Lists
}

export function ProblemList({ troubles: { shown, count }, lists }: ProblemListProps) {
  if (count === 0) return null
  return (
    <section aria-label="Problems">
      <ul class="troubles">
        {shown.map((problem) => (
          <Line key={`${problem.list}/${problem.name}`} trouble={problem} feed={lists[problem.list]} />
        ))}
      </ul>
      {count > shown.length && <Rest lists={lists} />}
    </section>
  )
}

function Line({ trouble: problem, feed }: { readonly trouble: Problem; readonly feed: Feed }) {
  const { list, name, row, state } = problem
  const reason = feed.text(row, 'Reason')
  const details = useDetails(problem, reason)
  const sinceMs = timeOfAge(feed.cell(row, 'Since'), row.atMs)
  const href = hrefOf(list, ...name.split('/'))
  const fix = details?.fix ?? ''
  const fixAction = actionForFix(fix)
  return (
    <li>
      <StateMark state={state} />
      <span class="grow">
        <a href={href}>{name}</a> {describeProblem(problem, (column) => feed.cell(row, column))}
        {sinceMs !== undefined && (
          <>
            , <Ago atMs={sinceMs} />
          </>
        )}
        <small>{details?.text || sanitizeLine(reason)}</small>
        {fix !== '' && fixAction === undefined && (
          <small>Smallest change that allows scheduling: {sanitizeLine(fix)}</small>
        )}
      </span>
      <Actions actions={[...(fixAction ? [fixAction] : []), ...(isRestartable(problem) ? [restart(name)] : [])]} />
      <a class="button" href={href} aria-label={`${nextOf(problem)} of ${name}`}>
        {nextOf(problem)}
      </a>
    </li>
  )
}

function isRestartable({ list, state, count }: Problem): boolean {
  return list === 'units' && count === 1 && (state.word === 'failed' || state.word === 'failing')
}

/** Labels the link with the most relevant part of the detail view. */
function nextOf({ list, state }: Problem): string {
  return list === 'machines' || state.word === 'not placed' ? 'Why' : 'Log'
}

/** Links to the filtered lists. The counts are those of the lists, so sets are not collapsed. */
function Rest({ lists }: { readonly lists: Lists }) {
  const states = brokenStates(lists)
  const groups = (['machines', 'units', 'pods'] as const).flatMap((list) =>
    states[list].map((word) => ({ list, word, size: lists[list].rows.group(BY_STATE, word).size })),
  )
  return (
    <p class="bar">
      Show all:
      {groups.map(
        ({ list, word, size }) =>
          size > 0 && (
            <a key={`${list} ${word}`} href={hrefOf(list, { state: word })}>
              {formatCount(size)} {list} {word}
            </a>
          ),
      )}
    </p>
  )
}
