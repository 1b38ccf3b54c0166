// @ts-check
// This check is plain JavaScript because `npm ci` installs Node.js 26 only on Linux. On other systems, npm
// scripts run on the system's Node.js, which may be too old to load TypeScript.
if (process.platform !== 'linux') {
  process.stderr.write(
    `Starling requires Linux, but this system is ${process.platform}; use a Linux virtual machine or container\n`,
  )
  process.exitCode = 1
} else if (process.versions.node.localeCompare('24.5', 'en', { numeric: true }) < 0) {
  process.stderr.write(
    `Starling requires Node.js 24.5 or later, but this is ${process.versions.node}; run npm ci, which installs it on x64 and arm64\n`,
  )
  process.exitCode = 1
}
