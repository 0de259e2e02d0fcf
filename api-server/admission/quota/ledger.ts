/** A copy of a namespace's quota usage, on which a simulation adds and removes pods. */
import { Pod } from '../../../crds/index.ts'
import type { Amounts } from '../../../crds/kind/amounts.ts'
import { isInactive } from '../../../crds/kind/inactive.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { ResourceQuota } from '../../../crds/kubernetes/quota.ts'
import type { Registry } from '../../registry/registry.ts'
import { listStored } from '../visible-objects.ts'
import { amountIn, describeExcess, isInScope, parseQuota, type Quota, totalUsage, usageOf } from './usage.ts'

export class QuotaLedger {
  readonly #nowMs = Date.now()
  readonly #used = new Map<Quota, Amounts>()

  constructor(registry: Registry, namespace: string) {
    const stored = listStored<ApiObject>(registry, ResourceQuota, namespace)
    for (const quota of stored.filter(({ metadata }) => !isInactive(metadata)).map(parseQuota))
      this.#used.set(quota, totalUsage(registry.feed, namespace, quota, [...quota.hard.keys()], this.#nowMs))
  }

  /** Returns the message with which admission would reject the pod, if any. */
  findExcess(pod: ApiObject): string | undefined {
    const messages = [...this.#used].map(([quota, used]) => describeExcess(quota, this.#measure(quota, pod), used))
    return messages.find((message) => message !== undefined)
  }

  add(pod: ApiObject): void {
    this.#count(pod, 1n)
  }

  remove(pod: ApiObject): void {
    this.#count(pod, -1n)
  }

  #count(pod: ApiObject, sign: bigint): void {
    for (const [quota, used] of this.#used)
      for (const [name, amount] of this.#measure(quota, pod)) used.set(name, (used.get(name) ?? 0n) + sign * amount)
  }

  #measure(quota: Quota, pod: ApiObject): Amounts {
    const usage = usageOf(Pod, pod)
    const names = isInScope(quota, usage) ? [...quota.hard.keys()].sort() : []
    const amounts = names.map((name) => [name, amountIn(usage, name, this.#nowMs)] as const)
    return new Map(amounts.filter(([, amount]) => amount > 0n))
  }
}
