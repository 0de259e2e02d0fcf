/** Link to a terminal, shown only to authorized users. */
import { isPermitted } from '../data/permissions.ts'
import { hrefOf } from '../router.ts'

type TerminalLinkProps =
  | { readonly of: 'machine' | 'unit'; readonly name: string }
  | { readonly of: 'pod'; readonly name: string; readonly namespace: string; readonly container: string }

export function TerminalLink(props: TerminalLinkProps) {
  const { of, name } = props
  if (props.of !== 'pod') {
    const isAllowed = isPermitted({ verb: 'create', group: 'flotilla.dev', resource: `${of}s/exec`, name })
    return isAllowed ? <Link href={hrefOf('terminal', of, name)} /> : null
  }
  const { namespace, container } = props
  // As in Kubernetes before 1.35, a WebSocket exec is authorized as `get`.
  const isAllowed = isPermitted({ verb: 'get', group: '', resource: 'pods/exec', name, namespace })
  return isAllowed ? <Link href={hrefOf('terminal', 'pod', namespace, name, { container })} /> : null
}

function Link({ href }: { readonly href: string }) {
  return (
    <a class="button" href={href}>
      Terminal
    </a>
  )
}
