import { BlockList, isIP } from 'node:net'
import { domainToASCII } from 'node:url'

type Environment = Readonly<Record<string, string | undefined>>

const proxyProtocols = ['http:', 'https:', 'socks5:', 'socks5h:']

/**
 * Returns the proxy that containerd would use for a URL, following Go's `httpproxy` rules. Node.js and its packages
 * differ: they support no CIDR ranges in NO_PROXY, and also proxy loopback addresses.
 */
export function proxyFor({ protocol, hostname, port }: URL, env: Environment): URL | undefined {
  const isPlain = protocol === 'http:'
  // Under CGI, HTTP_PROXY comes from the client's `Proxy` header and is not trusted.
  if (isPlain && settingOf(env, 'REQUEST_METHOD') !== '') return undefined
  const proxy = parseProxy(settingOf(env, isPlain ? 'HTTP_PROXY' : 'HTTPS_PROXY'))
  const host = hostname.replace(/^\[|\]$/g, '')
  const isDirect = isExcepted(host, port || (isPlain ? '80' : '443'), settingOf(env, 'NO_PROXY'))
  return isDirect ? undefined : proxy
}

/** Reads a variable, preferring its upper-case name. An empty value counts as unset. */
function settingOf(env: Environment, name: string): string {
  return env[name] || env[name.toLowerCase()] || ''
}

function parseProxy(text: string): URL | undefined {
  if (text === '') return undefined
  const proxy = URL.parse(text)
  // Without a scheme, `proxy.example.com:3128` would parse as a URL whose scheme is the host name.
  if (proxy !== null && proxyProtocols.includes(proxy.protocol)) return proxy
  return URL.parse(`http://${text}`) ?? undefined
}

function isExcepted(host: string, port: string, noProxy: string): boolean {
  if (host === 'localhost') return true
  const addresses = new BlockList()
  addresses.addSubnet('127.0.0.0', 8)
  addresses.addAddress('::1', 'ipv6')
  for (const entry of noProxy.toLowerCase().split(',')) {
    const text = entry.trim()
    if (text === '*') return true
    const [, subnet = '', bits = ''] = /^([^/]+)\/(\d{1,3})$/.exec(text) ?? []
    if (isIP(subnet) !== 0 && Number(bits) <= (isIP(subnet) === 4 ? 32 : 128)) {
      addresses.addSubnet(subnet, Number(bits), familyOf(subnet))
      continue
    }
    const [, inBrackets, name = text, onlyPort = ''] = /^(?:\[(.*)\]|([^:]*)):([^:]*)$/.exec(text) ?? []
    const only = inBrackets ?? name
    if (only === '' || (onlyPort !== '' && onlyPort !== port)) continue
    if (isIP(only) !== 0) addresses.addAddress(only, familyOf(only))
    else if (isOfDomain(host, only)) return true
  }
  return isIP(host) !== 0 && addresses.check(host, familyOf(host))
}

/** `a.io` matches the domain and its subdomains. `.a.io` and `*.a.io` match only subdomains. */
function isOfDomain(host: string, entry: string): boolean {
  const [, below, name = ''] = /^(\*?\.)?(.*)$/.exec(entry) ?? []
  const domain = /\P{ASCII}/u.test(name) ? domainToASCII(name) : name
  return host.endsWith(`.${domain}`) || (below === undefined && host === domain)
}

function familyOf(ip: string): 'ipv4' | 'ipv6' {
  return isIP(ip) === 4 ? 'ipv4' : 'ipv6'
}
