/**
 * An incremental index between label selectors and the objects that they select within a namespace, for example between
 * Services and pods. A change costs as much as the objects that share its rarest label, not the whole namespace.
 */

import { type Selector, selects } from '../crds/kind/label-selector.ts'
import { addToGroup, removeFromGroup } from '../lib/client/object-index.ts'
import { sameJson } from '../lib/encoding/same-json.ts'

export interface Labeled {
  readonly namespace: string
  readonly labels: Readonly<Record<string, string>>
}

export interface SelectorIndex {
  /** `key` is `namespace/name`. An empty selector selects the whole namespace, and undefined removes the selector. */
  setSelector(key: string, selector: Selector | undefined): void
  /** Returns the selectors that matched the target before or match it now. Undefined removes the target. */
  setTarget(key: string, target: Labeled | undefined): readonly string[]
  targetsOf(selector: string): string[]
}

interface IndexedSelector {
  readonly selector: Selector
  /** Every match has one of these terms. */
  readonly terms: readonly string[]
}

export function createSelectorIndex(): SelectorIndex {
  const selectors = new Map<string, IndexedSelector>()
  const targets = new Map<string, Labeled>()
  const selectorsByTerm = new Map<string, Set<string>>()
  const targetsByTerm = new Map<string, Set<string>>()
  const matchesOfSelector = new Map<string, Set<string>>()
  const matchesOfTarget = new Map<string, Set<string>>()

  const linkIfMatching = (selectorKey: string, targetKey: string): void => {
    if (!selects(selectors.get(selectorKey)?.selector ?? {}, targets.get(targetKey)?.labels)) return
    addToGroup(matchesOfSelector, selectorKey, targetKey)
    addToGroup(matchesOfTarget, targetKey, selectorKey)
  }
  const costOf = (terms: readonly string[]): number =>
    terms.reduce((sum, term) => sum + (targetsByTerm.get(term)?.size ?? 0) + (selectorsByTerm.get(term)?.size ?? 0), 0)
  const matchesOf = (target: string): string[] => [...(matchesOfTarget.get(target) ?? [])]
  return {
    setSelector: (key, selector) => {
      const before = selectors.get(key)
      if (sameJson(before?.selector, selector)) return
      for (const term of before?.terms ?? []) removeFromGroup(selectorsByTerm, term, key)
      for (const target of matchesOfSelector.get(key) ?? []) removeFromGroup(matchesOfTarget, target, key)
      matchesOfSelector.delete(key)
      selectors.delete(key)
      if (selector === undefined) return
      const namespace = key.slice(0, key.indexOf('/'))
      const [terms = [namespace]] = requiredTerms(namespace, selector).toSorted((a, b) => costOf(a) - costOf(b))
      selectors.set(key, { selector, terms })
      for (const term of terms) {
        addToGroup(selectorsByTerm, term, key)
        for (const target of targetsByTerm.get(term) ?? []) linkIfMatching(key, target)
      }
    },
    setTarget: (key, target) => {
      const before = targets.get(key)
      const previous = matchesOf(key)
      if (sameJson(before, target)) return previous
      for (const term of before ? termsOf(before) : []) removeFromGroup(targetsByTerm, term, key)
      for (const selector of previous) removeFromGroup(matchesOfSelector, selector, key)
      matchesOfTarget.delete(key)
      targets.delete(key)
      if (target === undefined) return previous
      targets.set(key, target)
      for (const term of termsOf(target)) {
        addToGroup(targetsByTerm, term, key)
        for (const selector of selectorsByTerm.get(term) ?? []) linkIfMatching(selector, key)
      }
      return [...new Set([...previous, ...matchesOf(key)])]
    },
    targetsOf: (selector) => [...(matchesOfSelector.get(selector) ?? [])],
  }
}

/** The namespace itself is the term of selectors that require no label value. */
function termsOf({ namespace, labels }: Labeled): string[] {
  return [namespace, ...Object.entries(labels).map(([label, value]) => termOf(namespace, label, value))]
}

/** Returns the acceptable terms for each requirement that names label values. */
function requiredTerms(namespace: string, { matchLabels = {}, matchExpressions = [] }: Selector): string[][] {
  return [
    ...Object.entries(matchLabels).map(([label, value]) => [termOf(namespace, label, value)]),
    ...matchExpressions
      .filter(({ operator }) => operator === 'In')
      .map(({ key, values = [] }) => values.map((value) => termOf(namespace, key, value))),
  ]
}

function termOf(namespace: string, label: string, value: string): string {
  return `${namespace} ${label}=${value}`
}
