# One server. From the root of the repository:
#
#   deploy/image.sh gantry
#   docker compose -f deploy/compose/single.yaml up -d
#
# Remoting clients get 127.0.0.1:9876 as their name server, gRPC clients 127.0.0.1:8081.
#
# GANTRY_HOST  where remoting clients reach the broker. Make it empty for clients in this
#              network, whose name server is gantry:9876.
# GANTRY_BIND  the address on which the ports are published. There is no access control.
# GANTRY_CONSOLE_USER and GANTRY_CONSOLE_PASSWORD open the console on port 5557.
services:
  gantry:
    image: ${GANTRY_IMAGE:-gantry}
    command:
      - serve
      - --data=/data
      - --namesrv-listen=0.0.0.0:9876
      - --listen=0.0.0.0:10911
      - --advertise=${GANTRY_HOST-127.0.0.1}
      - --http=0.0.0.0:5557
    environment: # any setting: GANTRY_MAX_MESSAGE_SIZE gives maxMessageSize
      GANTRY_BROKER_IP1: gantry
      GANTRY_CONSOLE_USER: ${GANTRY_CONSOLE_USER:-}
      GANTRY_CONSOLE_PASSWORD: ${GANTRY_CONSOLE_PASSWORD:-}
    ports:
      - ${GANTRY_BIND:-127.0.0.1}:9876:9876
      - ${GANTRY_BIND:-127.0.0.1}:10911:10911
      - ${GANTRY_BIND:-127.0.0.1}:8081:8081
      - ${GANTRY_BIND:-127.0.0.1}:5557:5557
    volumes: ["data:/data"]
    read_only: true
    restart: unless-stopped
    stop_grace_period: 2m

volumes:
  data:
