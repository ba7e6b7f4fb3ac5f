# A replicated cluster: two name servers, three controllers and one group of three brokers.
# Two brokers have each message before it is confirmed. From the root of the repository:
#
#   deploy/image.sh gantry
#   docker compose -f deploy/compose/cluster.yaml up -d
#
# Remoting clients get 127.0.0.1:9876;127.0.0.1:9877 as their name servers, gRPC clients
# 127.0.0.1:8081;127.0.0.1:8082;127.0.0.1:8083.
#
# GANTRY_HOST  where remoting clients reach the brokers. Make it empty for clients in this
#              network, whose name servers are namesrv-1:9876;namesrv-2:9876.
# GANTRY_BIND  the address on which the ports are published. There is no access control.
#
# In the network, each server has /metrics on port 5557.
x-server: &server
  image: ${GANTRY_IMAGE:-gantry}
  read_only: true
  restart: unless-stopped
  # A master that stops forwards the requests of its clients for 33 s. The default of 10 s would cut that short.
  stop_grace_period: 2m

x-namesrv: &namesrv
  <<: *server
  command: namesrv --data=/data --http=0.0.0.0:5557 --listen=0.0.0.0:9876
  networks:
    default:
      aliases: [namesrv] # one name with the addresses of all

x-controller: &controller
  <<: *server
  environment:
    GANTRY_CONTROLLER_DLEGER_PEERS: n1-controller-1:9878;n2-controller-2:9878;n3-controller-3:9878

x-broker-settings: &broker-settings # any setting: GANTRY_MAX_MESSAGE_SIZE gives maxMessageSize
  NAMESRV_ADDR: namesrv:9876
  GANTRY_ENABLE_CONTROLLER_MODE: "true"
  GANTRY_CONTROLLER_ADDR: controller-1:9878;controller-2:9878;controller-3:9878
  GANTRY_MIN_IN_SYNC_REPLICAS: "2"

services:
  namesrv-1:
    <<: *namesrv
    ports: ["${GANTRY_BIND:-127.0.0.1}:9876:9876"]
    volumes: ["namesrv-1:/data"]
  namesrv-2:
    <<: *namesrv
    ports: ["${GANTRY_BIND:-127.0.0.1}:9877:9876"]
    volumes: ["namesrv-2:/data"]

  controller-1:
    <<: *controller
    command: controller --data=/data --http=0.0.0.0:5557 --listen=0.0.0.0:9878 --id=n1
    volumes: ["controller-1:/data"]
  controller-2:
    <<: *controller
    command: controller --data=/data --http=0.0.0.0:5557 --listen=0.0.0.0:9878 --id=n2
    volumes: ["controller-2:/data"]
  controller-3:
    <<: *controller
    command: controller --data=/data --http=0.0.0.0:5557 --listen=0.0.0.0:9878 --id=n3
    volumes: ["controller-3:/data"]

  # Each broker listens on the port under which it is published: the others use that port too.
  broker-1:
    <<: *server
    command: broker --data=/data --http=0.0.0.0:5557 --listen=0.0.0.0:10911 --advertise=${GANTRY_HOST-127.0.0.1}
    environment: {<<: *broker-settings, GANTRY_BROKER_IP1: broker-1, GANTRY_BROKER_IP2: broker-1}
    ports: ["${GANTRY_BIND:-127.0.0.1}:10911:10911", "${GANTRY_BIND:-127.0.0.1}:8081:8081"]
    volumes: ["broker-1:/data"]
  broker-2:
    <<: *server
    command: broker --data=/data --http=0.0.0.0:5557 --listen=0.0.0.0:10921 --advertise=${GANTRY_HOST-127.0.0.1}
    environment: {<<: *broker-settings, GANTRY_BROKER_IP1: broker-2, GANTRY_BROKER_IP2: broker-2}
    ports: ["${GANTRY_BIND:-127.0.0.1}:10921:10921", "${GANTRY_BIND:-127.0.0.1}:8082:8081"]
    volumes: ["broker-2:/data"]
  broker-3:
    <<: *server
    command: broker --data=/data --http=0.0.0.0:5557 --listen=0.0.0.0:10931 --advertise=${GANTRY_HOST-127.0.0.1}
    environment: {<<: *broker-settings, GANTRY_BROKER_IP1: broker-3, GANTRY_BROKER_IP2: broker-3}
    ports: ["${GANTRY_BIND:-127.0.0.1}:10931:10931", "${GANTRY_BIND:-127.0.0.1}:8083:8081"]
    volumes: ["broker-3:/data"]

volumes:
  namesrv-1:
  namesrv-2:
  controller-1:
  controller-2:
  controller-3:
  broker-1:
  broker-2:
  broker-3:
