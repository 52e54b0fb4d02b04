"""Does on one node what a cloud's network and storage plugins would do. systemd restarts it after an error."""

import time

from network import Network
from node import Api
from volumes import Volumes

if __name__ == "__main__":
    api = Api()
    network = Network(api)
    volumes = Volumes(api)
    while True:
        network.update()
        volumes.update()
        time.sleep(1)
