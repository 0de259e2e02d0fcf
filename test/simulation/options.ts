/** The command line of `npm run test:simulation`. */
import { Command, InvalidArgumentError, Option } from 'commander'
import { type Crash, RANDOM_SCENARIO, type Victim } from './protocol.ts'

export interface Options {
  readonly seed: number
  readonly seeds?: number
  readonly minutes?: number
  readonly scenario: string
  readonly sweep?: boolean
  readonly stride: number
  readonly crash?: Crash
  readonly trace?: boolean
  readonly list?: boolean
}

function parseCount(text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text)) throw new InvalidArgumentError('Expected a positive integer.')
  return Number(text)
}

function parseCrash(text: string): Crash {
  const [, victim, write = ''] =
    /^(server|controllers|leader|terminal|(?:agent|machine)-m[1-3])@(\d+)$/.exec(text) ?? []
  if (victim === undefined) throw new InvalidArgumentError('Expected a value such as controllers@12 or agent-m1@3.')
  return { victim: victim as Victim, afterWrite: parseCount(write) }
}

export function parseOptions(): Options {
  return new Command('npm run test:simulation --')
    .description('Runs a fleet on a virtual clock, and checks its invariants. See test/simulation/README.md.')
    .option('--seed <N>', 'the seed, or the first of several', parseCount, 1)
    .option('--seeds <N>', 'run this many seeds', parseCount)
    .option('--minutes <N>', 'start further seeds for this long', parseCount)
    .option('--scenario <NAME>', 'a scenario, a group such as "sweep", or "all"', RANDOM_SCENARIO)
    .option('--sweep', 'repeat each scenario of the group "sweep" with a crash after each write')
    .option('--stride <N>', 'run only every Nth crash of a sweep', parseCount, 1)
    .addOption(
      new Option(
        '--crash <VICTIM@WRITE>',
        'run one crash of a sweep: server, controllers, leader, terminal, agent-m1 or machine-m1',
      )
        .argParser(parseCrash)
        .conflicts('sweep'),
    )
    .option('--trace', 'print every request of the operator, write, process, fault and log line')
    .option('--list', 'list the scenarios')
    .parse()
    .opts<Options>()
}
