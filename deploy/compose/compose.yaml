# Three servers and a one-shot `init`. docs/manual/operate/kubernetes.md says how to make the files in ./secrets, and how to keep
# the recovery kit. On one machine this survives the loss of a container, not of the machine.

x-container: &container
  image: ${STRONGROOM_IMAGE:-strongroom:0.6.0}
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-server: &server
  <<: *container
  command: [server, --token-file, /run/secrets/token, --backup-to, /var/backups/strongroom]
  secrets: [token]
  restart: unless-stopped
  # A server gives its KMS gateway and its HSM 15 s each to stop.
  stop_grace_period: 35s

services:
  hsm1:
    <<: *server
    volumes: ["hsm1:/var/lib/strongroom-server", "backups:/var/backups/strongroom"]
    # For a program on this machine. It reaches only this server; programs on Compose's network use all three.
    ports: ["127.0.0.1:2223:2223"]
  hsm2:
    <<: *server
    volumes: ["hsm2:/var/lib/strongroom-server", "backups:/var/backups/strongroom"]
  hsm3:
    <<: *server
    volumes: ["hsm3:/var/lib/strongroom-server", "backups:/var/backups/strongroom"]

  # It waits for the servers by itself. Once it has finished, it does nothing at later starts.
  init:
    <<: *container
    command:
      - init
      - hsm1
      - hsm2
      - hsm3
      - --once
      - --dir=/region
      - --kit=/var/backups/strongroom/recovery-kit
      - --token-file=/run/secrets/token
      - --passphrase-file=/run/secrets/passphrase
      - --admin-password-file=/run/secrets/admin-password
      - --user-password-file=/run/secrets/user-password
    secrets: [token, passphrase, admin-password, user-password]
    # The kit has a volume of its own, which you remove. On a directory of the image's, that belongs to the image's user.
    volumes: ["owner:/region", "kit:/var/backups/strongroom"]
    depends_on: [hsm1, hsm2, hsm3]
    healthcheck:
      disable: true

volumes:
  hsm1:
  hsm2:
  hsm3:
  backups:
  owner:
  kit:

# Compose mounts these files with their modes, so the containers' user must be able to read them. Their directory's mode protects them.
secrets:
  token:
    file: ./secrets/token
  passphrase:
    file: ./secrets/passphrase
  admin-password:
    file: ./secrets/admin-password
  user-password:
    file: ./secrets/user-password
