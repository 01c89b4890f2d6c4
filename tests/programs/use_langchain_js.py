"""LangChain.js: its vector stores, chat history and cache."""

from programs.place import run_node


def main():
    run_node("langchain", "@langchain/redis@latest", "@langchain/core@latest")
