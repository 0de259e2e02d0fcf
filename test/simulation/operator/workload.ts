/** The base class of the applications that a scenario deploys. */
import type { Task } from '../fleet/model.ts'
import type { Application, Operator } from './operator.ts'

export abstract class Workload implements Application {
  readonly operator: Operator
  readonly name: string
  replicas: number
  version = 1

  constructor(operator: Operator, name: string, replicas: number) {
    this.operator = operator
    this.name = name
    this.replicas = replicas
    operator.workloads.push(this)
  }

  get tasks(): Task[] {
    return this.operator.fleet.listTasks(this.name)
  }

  /** Creates the objects, or updates them to `replicas` and `version`. */
  abstract apply(): Promise<void>

  /** Deletes the object that runs the processes. Any data stays. */
  abstract delete(): Promise<void>

  rollOut(): Promise<void> {
    this.version += 1
    return this.apply()
  }

  scale(replicas: number): Promise<void> {
    this.replicas = replicas
    return this.apply()
  }
}
